import { DEPLOY_SCHEMA, SCHEMA_LINE } from '../../../cli/apps/file/schema-name.ts'
import { settings } from '../../../protocol/index.ts'
import { deployKeys, ENVIRONMENTS } from '../keys/deploy.ts'
import { type Key, keysIn } from '../keys/types.ts'
import { code, fence, page, table } from '../markdown.ts'
import { checksSection, example, keyNamed, keysExcept, keyTable, NOTATION } from './key-table.ts'

const LATER_SECTIONS: readonly string[] = ['preDeploy', 'jobs', 'data', 'placement', 'rollout']

const VARIABLES: Readonly<Record<(typeof settings.HOST_VARIABLES)[number] | 'FLEET_TAG_<TAG>', string>> = {
  FLEET_DATA: "The app's data directory on this host. It outlives every release, and an `undeploy` without `--purge`.",
  FLEET_NODE: "The node's id.",
  FLEET_NODE_NAME: "The node's name.",
  FLEET_ADDRESS: 'The address that the host advertises, IPv4 if it has one.',
  FLEET_ZONE: "The host's zone.",
  FLEET_GROUP: "The host's group.",
  'FLEET_TAG_<TAG>': 'Each tag of the host, in capitals: `http-port` is `FLEET_TAG_HTTP_PORT`.',
  FLEET_LAYER: "The app's name.",
  FLEET_IMAGE: "The release's digest. In a hook, it is that of the new release.",
  FLEET_IMAGE_CURRENT: 'The digest of the release in the current slot.',
  FLEET_SLOT: 'The name of the current slot, not its path.',
  FLEET_PRIVATE_ADDRESS: "The instance's address, if the app is on the private network.",
  FLEET_INGRESS: "The directory with Caddy's configuration and certificates, if the app is an ingress.",
  FLEET_PORT:
    'A free port from 20000 to 23999 for this instance, if the settings name the variable. It can also be the `port` of a service.',
}

const VARIABLES_INTRO = `\
The program has these in its environment. You can also write them as \`\${NAME}\` in \`command\`, \`env\`, \`checks\`, \`ports\` and
\`volumes\`. Inside YAML's \`{ }\` or \`[ ]\`, such a value needs quotes.`

const EDITORS: readonly string[] = [
  `\`fleetctl deploy --init\` writes a JSON Schema, \`${DEPLOY_SCHEMA}\`, beside the deploy file, and names it in the first line:`,
  fence('text', SCHEMA_LINE),
  `\
An editor that uses yaml-language-server then completes keys, shows their descriptions, and marks unknown keys and wrong
types. \`fleetctl deploy --dry-run\` checks the rest, such as keys that exclude each other.`,
  `\
Commit the schema, so that it works in every checkout. It is left out of a \`source\`, and for a \`build\` it is added to
\`.dockerignore\`. Run \`fleetctl deploy --schema\` to refresh it after an upgrade, or to get it for a file that you wrote yourself.`,
]

export function deployYamlPage(): string {
  const keys = deployKeys()
  const section = (name: string): string[] => [`## ${name}`, keyTable([keyNamed(keys, name)])]
  return page('deploy.yaml', [
    '`fleetctl deploy` reads this file. It needs `name`, a `source` or a `build`, and for a program `run.command`.',
    example('deploy.yaml'),
    NOTATION,
    '## The app and its source',
    keyTable(keysExcept(keys, ['build', 'run', ...LATER_SECTIONS])),
    ...section('build'),
    ...runSections(keyNamed(keys, 'run')),
    ...LATER_SECTIONS.flatMap(section),
    '## environments',
    ENVIRONMENTS,
    '## Variables',
    VARIABLES_INTRO,
    table(
      ['Variable', 'Value'],
      Object.entries(VARIABLES).map(([name, value]) => [code(name), value]),
    ),
    '## Editor support',
    ...EDITORS,
  ])
}

function runSections({ description, shape }: Key): string[] {
  const keys = keysIn(shape)
  const parts: Record<string, string[]> = {
    Containers: Object.keys(settings.containerFields),
    Files: Object.keys(settings.fileFields),
    'Container options': Object.keys(settings.containerOptionFields),
    'Network and services': ['network', 'aliases', 'services'],
    Stopping: ['stopSignal', 'stopTimeout', 'killMode', 'hooks'],
    'Slots and drift': ['keep', 'drift', 'maxAge'],
  }
  return [
    '## run',
    description,
    keyTable(keysExcept(keys, Object.values(parts).flat()), 'run.'),
    ...Object.entries(parts).flatMap(([heading, names]) => [
      `### ${heading}`,
      keyTable(
        names.map(name => keyNamed(keys, name)),
        'run.',
      ),
    ]),
    ...checksSection(keyNamed(keys, 'checks')),
  ]
}

import { OPTIONS, type Option, variableOf } from '../../../daemon/config/options.ts'
import { RELOADABLE } from '../../../daemon/config/reload.ts'
import { settings } from '../../../protocol/index.ts'
import { fleetdKeys } from '../keys/fleetd.ts'
import { type Key, keysIn } from '../keys/types.ts'
import { code, fence, page, table } from '../markdown.ts'
import { cellsOf, checksSection, example, KEY_HEADS, keyNamed, keysExcept, keyTable, NOTATION } from './key-table.ts'

const SOURCES: readonly string[] = [
  `\
Every setting but \`layers\`, \`services\`, \`promises\` and \`network\` is also a flag and an environment variable. A flag wins over a
variable, a variable over a file, and a later file over an earlier one. Lists and maps are not merged. For several items,
repeat the flag, or separate them with commas in the variable (event handlers with newlines). The daemon refuses to
override \`dataDir\`, because the directory holds the node's identity.`,
  table(
    ['Flag', 'Variable', 'Description'],
    [
      ['`--config <file>`', '`FLEETD_CONFIG`', 'Read this file. It may be given several times.'],
      ['`--check-config`', '`FLEETD_CHECK_CONFIG`', 'Validate the settings and the files that they name, and exit.'],
    ],
  ),
  `\`systemctl reload fleetd\`, or SIGHUP, applies ${RELOADABLE.map(code).join(', ')}. Other settings need a restart.`,
]

const EDITORS: readonly string[] = [
  'Under the Debian package, start the file with this line. An editor that uses yaml-language-server then completes and checks it:',
  fence('text', '# yaml-language-server: $schema=/usr/lib/fleetd/schemas/fleetd.schema.json'),
  'The tarball has this JSON Schema in `schemas/`, and the npm package in `dist/schemas/`.',
]

export function fleetdYamlPage(): string {
  const keys = fleetdKeys()
  return page('fleetd.yaml', [
    "This file holds the daemon's settings on one host, all of them optional. The Debian package reads `/etc/fleetd/fleetd.yaml`.",
    example('fleetd.yaml'),
    NOTATION,
    '## Files, flags and variables',
    ...SOURCES,
    ...Object.entries(OPTIONS).flatMap(([heading, options]) => [`## ${heading}`, optionTable(options, keys)]),
    ...layerSections(keyNamed(keys, 'layers')),
    ...['services', 'promises', 'network'].flatMap(name => [`## ${name}`, keyTable([keyNamed(keys, name)])]),
    '## Editor support',
    ...EDITORS,
  ])
}

function optionTable(options: readonly Option[], keys: readonly Key[]): string {
  const rows = [...new Set(options.map(({ key }) => key))].map(name => {
    const flags = options.filter(({ key }) => key === name).map(option => option.flags)
    return [code(name), ...cellsOf(keyNamed(keys, name)), [...flags, variableOf(name)].map(code).join(', ')]
  })
  return table([...KEY_HEADS, 'Flag and variable'], rows)
}

/** Renders the `layers` section: the keys that all drivers share, and then each driver's own keys. */
function layerSections({ description, shape }: Key): string[] {
  const drivers = keysIn(shape)
  const first = keysIn(drivers[0]!.shape)
  const values = drivers.map(({ name }) => name)
  const driver: Key = { ...keyNamed(first, 'driver'), shape: { kind: 'choice', values, aliases: [] } }
  const shared = Object.keys(settings.layerFields)
  return [
    '## layers',
    description,
    'These keys, and those of the driver, go under `layers.NAME`.',
    keyTable([driver, ...shared.map(name => keyNamed(first, name))]),
    ...drivers.flatMap(each => [
      `### ${each.name}`,
      each.description,
      keyTable(keysExcept(keysIn(each.shape), ['driver', ...shared])),
    ]),
    ...checksSection(keyNamed(first, 'checks')),
  ]
}

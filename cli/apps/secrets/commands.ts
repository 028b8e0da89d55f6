import { collect } from '../../input/values.ts'
import type { Flag, Group } from '../../spec.ts'
import { ENV, withEnv } from '../env-flag.ts'
import { ROLLOUT, ROLLOUT_FLAGS } from '../rollout-flags.ts'

const GROUP: Flag = {
  flags: '--group <group>',
  help: "the secret's group (default: the group in ./deploy.yaml or the Compose file, or the only group)",
}

const NO_STACK: Flag = { flags: '--no-stack', help: "the group's secret, even in the directory of a Compose project" }
const STACK: readonly Flag[] = [
  { flags: '--stack <stack>', help: "a stack's own secret (default: the Compose project in this directory)" },
  NO_STACK,
]

const HOSTS: readonly Flag[] = [
  {
    flags: '--allow-host <node>',
    help: 'also give the secret to a host that was invited without --group (repeatable)',
    parse: collect,
  },
  {
    flags: '--drop-host <node>',
    help: "revoke a host's --allow-host access for this and later versions of the secret (repeatable)",
    parse: collect,
  },
]

export const SECRET: Group = {
  name: 'secret',
  summary: 'Manage the secrets of a group and its stacks',
  commands: [
    {
      usage: 'set <name>',
      summary: 'Set a secret from standard input or a file. Apps keep the old value until you apply it',
      flags: [
        GROUP,
        ...STACK,
        ENV,
        { flags: '--from-file <file>', help: 'read the value from this file' },
        { flags: '--raw', help: 'keep a byte order mark and a trailing newline, and allow an empty value' },
        ...HOSTS,
      ],
      example: `fleetctl secret set DATABASE_URL --group web
    asks for the value without showing it
  fleetctl secret set TLS_KEY --from-file key.pem`,
      load: async () => withEnv((await import('./index.ts')).set, { takesApp: false }),
    },
    {
      usage: 'import <file>',
      summary: 'Set a secret for each variable of an env file, except those that already have that value',
      flags: [GROUP, ...STACK, ENV, ...HOSTS],
      example: `fleetctl secret import .env --stack shop
  sops -d prod.env | fleetctl secret import - --stack shop --group prod`,
      load: async () => withEnv((await import('./import.ts')).importFile, { takesApp: false }),
    },
    {
      usage: 'apply [app|stack|secret]',
      summary: 'Restart the apps that have an old value of a secret, with the new one',
      flags: [
        GROUP,
        { flags: '--all', help: 'every app of the group that has an old value' },
        { flags: '--stack <stack>', help: "this stack's apps or, with a secret's name, this stack's secret" },
        NO_STACK,
        ENV,
        { flags: '--dry-run', help: 'show what would change, and change nothing' },
        ...ROLLOUT_FLAGS,
        ...ROLLOUT,
      ],
      example: `fleetctl secret apply shop
    needs no source files; "fleetctl rollback shop" brings the old values back
  fleetctl secret apply DATABASE_URL
    updates every app that has an old value of this secret`,
      load: async () => withEnv((await import('./apply.ts')).apply, { takesApp: false }),
    },
    {
      usage: 'list',
      summary: 'List the names and versions of secrets, without their values',
      flags: [
        GROUP,
        { flags: '--stack <stack>', help: "list only this stack's secrets" },
        { flags: '--no-stack', help: "list only the group's secrets" },
        ENV,
      ],
      example: 'fleetctl secret list --group web',
      load: async () => withEnv((await import('./index.ts')).list, { takesApp: false }),
    },
    {
      usage: 'rm <name>',
      summary: 'Delete a secret and all its versions, unless a current release uses it',
      flags: [GROUP, ...STACK, ENV],
      example: 'fleetctl secret rm OLD_TOKEN --group web',
      load: async () => withEnv((await import('./index.ts')).remove, { takesApp: false }),
    },
  ],
}

import { collect, pair } from '../input/values.ts'
import type { Group } from '../spec.ts'

export const HOST: Group = {
  name: 'host',
  summary: 'Set up hosts over SSH',
  commands: [
    {
      usage: 'add <user@host...>',
      summary: 'Install fleetd on Debian hosts and add them to the fleet, creating it if there is none',
      flags: [
        { flags: '--group <group>', help: 'their group (default: default)' },
        { flags: '--zone <zone>', help: 'their zone (default: default)' },
        { flags: '--name <name>', help: 'the node name, for a single host (default: its host name)' },
        { flags: '--tag <key=value>', help: 'give them this tag (repeatable)', parse: pair },
        {
          flags: '--package <file>',
          help: 'the Debian package, once per architecture (default: fleetd_*_ARCH.deb in ., ./packages or the checkout)',
          parse: collect,
        },
        { flags: '--new-fleet <context>', help: 'create another fleet, and save it as this context' },
      ],
      example: `fleetctl host add root@alpha root@beta admin@192.0.2.12:2222 --group web
    a user other than root needs sudo without a password; hosts that are members already are left as they are`,
      load: async () => (await import('./index.ts')).add,
    },
  ],
}

const actions = () => import('../connection/contexts/actions.ts')

export const CONTEXT: Group = {
  name: 'context',
  summary: 'Remember fleets, and switch between them',
  commands: [
    {
      usage: 'list',
      summary: 'List the contexts',
      example: 'fleetctl context list',
      load: async () => (await actions()).list,
    },
    {
      usage: 'use <name>',
      summary: 'Make a context the current one',
      example: `fleetctl context use staging
    the context "local" is the daemon on this machine`,
      load: async () => (await actions()).use,
    },
    {
      usage: 'add <name>',
      summary: 'Save --api, --key, --api-token-file and --api-fingerprint as a context',
      example: 'fleetctl context add staging --api ssh://root@alpha --key staging.key',
      load: async () => (await actions()).add,
    },
    {
      usage: 'rm <name>',
      summary: 'Remove a context. Its fleet and its key file stay',
      example: 'fleetctl context rm staging',
      load: async () => (await actions()).rm,
    },
  ],
}

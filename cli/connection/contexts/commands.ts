import type { Group } from '../../spec.ts'

const actions = () => import('./actions.ts')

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

import type { Group } from '../../spec.ts'

const actions = () => import('./actions.ts')

export const CONTEXT: Group = {
  name: 'context',
  summary: 'Save connection settings for fleets, and switch between them',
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
      usage: 'add-host <name>',
      summary: 'Add --api to a context, as a host to use when the others are unavailable',
      example: `fleetctl context add-host staging --api ssh://root@beta
    an https:// address takes its own --api-fingerprint and --api-token-file`,
      load: async () => (await actions()).addHost,
    },
    {
      usage: 'rm-host <name>',
      summary: 'Remove --api from a context, without affecting that host',
      example: 'fleetctl context rm-host staging --api ssh://root@alpha',
      load: async () => (await actions()).rmHost,
    },
    {
      usage: 'rm <name>',
      summary: 'Remove a saved context, without affecting its fleet or key file',
      example: 'fleetctl context rm staging',
      load: async () => (await actions()).rm,
    },
  ],
}

import { ENV, withEnv } from '../apps/env-flag.ts'
import { forApp, type Spec } from '../spec.ts'

export const USAGE: readonly Spec[] = [
  {
    usage: 'top [app|stack]',
    summary: "Show each app's CPU, memory, restarts and data size",
    flags: [
      { flags: '--group <group>', help: 'only this group' },
      ENV,
      { flags: '--stack', help: 'take the name for a stack, even if an app has it too' },
    ],
    example: `fleetctl top shop
    has a row for each host of the app, and then those hosts' disks; 100% CPU is one core`,
    load: async () => forApp(withEnv((await import('./top.ts')).top)),
  },
]

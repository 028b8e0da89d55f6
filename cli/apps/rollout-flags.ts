// The flags of the commands that start a rollout of an app.
import { countOrShare, duration, reason } from '../input/values.ts'
import { type Flag, flagsUnder } from '../spec.ts'

export const ROLLOUT_OPTIONS = 'Rollout options'
export const ROLLOUT: readonly Flag[] = flagsUnder(ROLLOUT_OPTIONS, [
  { flags: '--detach', help: 'start the rollout and return without waiting for it' },
  { flags: '--no-copy', help: 'do not wait for the image to be replicated to a second member' },
  { flags: '--reason <text>', help: 'a note for the history and the audit log', parse: reason },
  { flags: '--sign <file>', help: 'save the signed plan for other operators to approve, instead of starting it' },
])
export const HEALTH_FLAGS: readonly Flag[] = flagsUnder(ROLLOUT_OPTIONS, [
  {
    flags: '--min-healthy <time>',
    help: 'how long each host must stay healthy (default: as last deployed)',
    parse: duration,
  },
  {
    flags: '--deadline <time>',
    help: 'time limit for each host to become healthy and stay so for --min-healthy (default: as last deployed)',
    parse: duration,
  },
])
export const ROLLOUT_FLAGS: readonly Flag[] = [
  {
    flags: '--max-unavailable <n>',
    help: 'number or percentage of hosts that may be down at once (default: as last deployed)',
    parse: countOrShare,
    heading: ROLLOUT_OPTIONS,
  },
  ...HEALTH_FLAGS,
]

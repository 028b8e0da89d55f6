// Commands that run to completion in an app's release: its pre-deploy command, scheduled jobs and one-off commands.

/** The job name reserved for the pre-deploy command. Its runs are tied to a rollout generation instead of a time. */
export const PRE_DEPLOY = 'preDeploy'

/**
 * The outcomes of a job run. `stopped`: fleetd ended the run early, because its host or release went away. `lost`: its
 * host died or stayed unreachable, so the result is unknown.
 */
export const RUN_OUTCOMES = ['exited', 'timeout', 'out-of-memory', 'stopped', 'not-started', 'lost'] as const

export interface RunResult {
  readonly outcome: (typeof RUN_OUTCOMES)[number]
  /** The exit code, or 128 plus the number of the signal that killed the process. Null if there is neither. */
  readonly code: number | null
}

export const hasSucceeded = ({ outcome, code }: RunResult): boolean => outcome === 'exited' && code === 0

/** Describes a run's result as a phrase that follows the command's name, such as "timed out". */
export function describeResult({ outcome, code }: RunResult): string {
  switch (outcome) {
    case 'exited':
      return code === 0 ? 'succeeded' : `failed with exit code ${code}`
    case 'timeout':
      return 'timed out'
    case 'out-of-memory':
      return 'was killed for lack of memory'
    case 'stopped':
      return 'was stopped before it finished'
    case 'not-started':
      return 'could not start'
    default:
      return 'has an unknown outcome, since its host was lost'
  }
}

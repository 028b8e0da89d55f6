import { advance, type Check, type CheckTally, UNKNOWN } from './health.ts'

const MIN_EARLY_WAIT_MS = 100
/**
 * The delay between extra startup probes, as a fraction of the program's uptime. As the delay grows, fewer than 100
 * extra probes run in the first hour.
 */
const EARLY_WAIT_SHARE = 1 / 8

/**
 * A check's probe schedule. Until the check first succeeds or is marked failing, extra "early" probes run between the
 * regular ones to detect readiness sooner. A failed early probe is ignored. Times are milliseconds since the program
 * started.
 */
export interface CheckSchedule {
  readonly tally: CheckTally
  readonly hasPassed: boolean
  readonly nextAt: number
  /** The time of the next regular probe. If `nextAt` is before this time, an early probe runs first. */
  readonly regularAt: number
}

export interface ProbeResult {
  /** Undefined if the check passed. */
  readonly problem: string | undefined
  readonly beganAt: number
  readonly endedAt: number
}

export const UNPROBED: CheckSchedule = { tally: UNKNOWN, hasPassed: false, nextAt: 0, regularAt: 0 }

export function afterProbe(before: CheckSchedule, check: Check, result: ProbeResult): CheckSchedule {
  const { problem, beganAt, endedAt } = result
  const isIgnored = problem !== undefined && before.nextAt < before.regularAt
  const { tally, wait } = isIgnored
    ? { tally: { ...before.tally, problem }, wait: before.regularAt - endedAt }
    : advance(before.tally, problem, check, endedAt)
  const hasPassed = before.hasPassed || problem === undefined
  const regularAt = endedAt + wait
  const isStarting = !hasPassed && tally.verdict === 'waiting' && check.keepsInterval !== true
  const earlyWait = Math.max(MIN_EARLY_WAIT_MS, endedAt * EARLY_WAIT_SHARE)
  // Schedule an early probe only if it would end before the next regular probe is due, assuming that it takes as long
  // as the last probe did.
  const fits = earlyWait + (endedAt - beganAt) < wait
  return { tally, hasPassed, regularAt, nextAt: isStarting && fits ? endedAt + earlyWait : regularAt }
}

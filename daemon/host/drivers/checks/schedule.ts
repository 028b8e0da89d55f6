import { advance, type Check, type CheckTally, UNKNOWN } from './health.ts'

const MIN_EARLY_WAIT_MS = 100
/** An early probe waits this share of the time since the start, so even an interval of an hour has fewer than 100. */
const EARLY_WAIT_SHARE = 1 / 8

/**
 * When a check is probed. Until its first success or verdict, early probes between the regular ones find a program that
 * has just come up. Their failures do not count. Times are milliseconds since the start.
 */
export interface CheckSchedule {
  readonly tally: CheckTally
  readonly hasPassed: boolean
  readonly nextAt: number
  /** The time of the next regular probe. The next probe is an early one if it comes before that. */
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
  // An early probe that is as slow as the last one must not delay the regular one.
  const fits = earlyWait + (endedAt - beganAt) < wait
  return { tally, hasPassed, regularAt, nextAt: isStarting && fits ? endedAt + earlyWait : regularAt }
}

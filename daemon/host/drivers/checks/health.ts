import type { CheckConfig, Health } from '../../../../protocol/index.ts'
import type { Shell } from '../../../base/command.ts'

/** A health check from the run settings or from an image's HEALTHCHECK. Times are in milliseconds. */
export interface Check extends CheckConfig {
  /** A command to run without a shell. If set, `exec` is used only in messages. */
  readonly argv?: readonly string[]
  /**
   * Overrides that apply until the check is first marked passing or failing: it runs every `startup.interval`, and
   * failures within `startup.period` of the program's start are ignored.
   */
  readonly startup?: { readonly period: number; readonly interval: number }
  /** Disables the extra probes that normally run between intervals until the check first passes. */
  readonly keepsInterval?: true
}

/** Runs a check once. Returns the failure reason, or undefined on success. Never throws. */
export type Probe = (check: Check, shell: Shell, signal: AbortSignal) => Promise<string | undefined>

/** Where checks run. A container brings its own way to run them. */
export interface CheckShell extends Shell {
  readonly probe?: Probe
}

/** The results of one check since the program started. */
export interface CheckTally {
  /** The number of consecutive failures. */
  readonly failures: number
  /** The number of consecutive successes. */
  readonly successes: number
  readonly verdict: 'waiting' | 'passing' | 'failing'
  /** The reason for the check's last failure. Cleared when the check passes. */
  readonly problem: string
}

export interface Thresholds {
  /** The number of consecutive failures after which a check is failing. At least 1. */
  readonly failures: number
  /** The number of consecutive successes after which a check is passing. At least 1. */
  readonly successes: number
}

export const UNKNOWN: CheckTally = { failures: 0, successes: 0, verdict: 'waiting', problem: '' }

/** Adds one result to a tally. `problem` is undefined if the check passed. */
export function addResult(before: CheckTally, problem: string | undefined, thresholds: Thresholds): CheckTally {
  if (problem === undefined) {
    const successes = before.successes + 1
    const verdict = successes >= thresholds.successes ? 'passing' : before.verdict
    // Keep the last problem until the check is passing again.
    return { failures: 0, successes, verdict, problem: verdict === 'passing' ? '' : before.problem }
  }
  const failures = before.failures + 1
  const verdict = failures >= thresholds.failures ? 'failing' : before.verdict
  return { failures, successes: 0, verdict, problem }
}

/**
 * Like `addResult`, for a result `elapsed` milliseconds after the program started. Also returns `wait`, the time until
 * the next probe.
 */
export function advance(
  before: CheckTally,
  problem: string | undefined,
  check: Check,
  elapsed: number,
): { tally: CheckTally; wait: number } {
  const { startup } = check
  const isStarting = before.verdict === 'waiting' && elapsed < (startup?.period ?? check.startPeriod ?? 0)
  const tally = problem !== undefined && isStarting ? { ...UNKNOWN, problem } : addResult(before, problem, check)
  return { tally, wait: tally.verdict === 'waiting' && startup !== undefined ? startup.interval : check.interval }
}

/**
 * Combines a running program's checks into one health status. The program is passing if it has no checks, or if every
 * check has passed at least once and none is now failing.
 */
export function healthOf(checks: readonly { readonly name: string; readonly tally: CheckTally }[]): {
  health: Health
  reason: string
} {
  const failing = checks.find(({ tally }) => tally.verdict === 'failing')
  if (failing !== undefined) return { health: 'failing', reason: `check ${failing.name}: ${failing.tally.problem}` }
  const waiting = checks.find(({ tally }) => tally.verdict === 'waiting')
  if (waiting !== undefined) {
    const why = waiting.tally.problem === '' ? '' : `: ${waiting.tally.problem}`
    return { health: 'unknown', reason: `check ${waiting.name} has not passed yet${why}` }
  }
  return { health: 'passing', reason: checks.length === 0 ? 'the program is running' : 'every check passes' }
}

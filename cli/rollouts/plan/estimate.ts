import { type Millis, type Plan, windowsAt } from '../../../protocol/index.ts'

/**
 * The assumed time from stopping the old program until the new one first passes a check. The estimate's output states
 * this assumption.
 */
export const ASSUMED_START_MS = 10_000

export interface Estimate {
  /** The duration in milliseconds if every host starts in `ASSUMED_START_MS` and stays healthy for `minHealthy`. */
  readonly likely: number
  /** The duration in milliseconds if every host uses its whole deadline. */
  readonly atMost: number
  /**
   * The rollout's start time: now, or when the next maintenance window opens. Null if no window will ever open. The
   * estimate does not account for a window closing mid-rollout.
   */
  readonly begins: Millis | null
}

/** Estimates how long a plan takes if nothing fails, with as many hosts at once as the budget and zone cap allow. */
export function estimate(plan: Plan, now: Millis): Estimate {
  const stages =
    plan.canary > 0 ? [plan.canary, plan.roster.length] : plan.waves.length > 0 ? plan.waves : [plan.roster.length]
  let rounds = 0
  let begin = 0
  for (const end of stages) {
    rounds += roundsOf(plan, begin, end)
    begin = end
  }
  const waits = (stages.length - 1) * plan.soak + plan.analysis
  const window = windowsAt(plan.windows, now)
  return {
    likely: rounds * (ASSUMED_START_MS + plan.minHealthy) + waits,
    atMost: rounds * Math.max(plan.deadline, plan.minHealthy) + waits,
    begins: window.open ? now : window.opens,
  }
}

/**
 * Returns the number of sequential batches that a stage needs. The budget limits each batch, and so does the per-zone
 * limit, applied to the largest zone.
 */
function roundsOf({ maxUnavailable, zones }: Plan, begin: number, end: number): number {
  const byBudget = Math.ceil((end - begin) / maxUnavailable)
  if (zones === null) return byBudget
  const counts = new Map<number, number>()
  for (const zone of zones.of.slice(begin, end)) counts.set(zone, (counts.get(zone) ?? 0) + 1)
  return Math.max(byBudget, ...[...counts.values()].map(count => Math.ceil(count / zones.cap)))
}

// What soaks and stalls share. Both are timed from when this node saw a change, and not from the ledger's timestamps:
// those come from other hosts' wall clocks, so a soak could end at once or last a year, and a rollout would count as
// stalled after a night in which all hosts were off.
import { budgetOf, capabilitiesOfVoters, type Millis, millis, type Plan } from '../../protocol/index.ts'
import { isSoaking } from '../ledger/apps/soak.ts'
import { isOver } from '../ledger/rules/stages.ts'
import { rolloutsIn } from '../ledger/state/read.ts'
import type { AppState } from '../ledger/state/value.ts'
import type { DutyView, Pacing } from './duty.ts'
import { isVoter } from './voters.ts'

export const TIMER_PACING: Pacing = { takesTurns: false, timeoutMs: 60_000, retryMs: 30_000 }

/** A voter on fleetd 0.1 times rollouts only in its own group, so then the group's members time them too. */
export const timesRollouts = (view: DutyView): boolean =>
  isVoter(view) ||
  (view.value.group === view.ownGroup() &&
    !capabilitiesOfVoters(view.value.voters, view.members).allHave('runsTimersOfOtherGroups'))

export interface Rollout {
  readonly app: AppState
  readonly plan: Plan
}

/** The rollouts in progress whose plans this node has. */
export const activeRollouts = ({ value, plans }: DutyView): Rollout[] =>
  rolloutsIn(value, plans).flatMap(app => {
    const plan = isOver(app.phase) ? undefined : plans(app.plan!)?.body
    return plan === undefined ? [] : { app, plan }
  })

export interface TimedRollout extends Rollout {
  /** The monotonic time at which this node saw `progressAt` change. */
  readonly since: number
  /** The wall-clock time at `since`, for maintenance windows: this host's, or the ledger's if that is later. */
  readonly from: Millis
}

/**
 * Replaces a rollout's last progress time with the group's, so that it does not count as stalled while it waits for
 * other rollouts that are advancing. This applies to system images, and to all apps if the policy caps the group's
 * budget. A soak waits for no other rollout.
 */
function withSharedProgress(view: DutyView, app: AppState): AppState {
  const { group, progressAt } = view.value
  const policy = view.policy()
  const isCapped = policy !== undefined && budgetOf(policy, group, 1) !== undefined
  return (isCapped || view.members.isSystem(group, app.layer)) && !isSoaking(app) ? { ...app, progressAt } : app
}

const isSameStep = (a: AppState, b: AppState): boolean =>
  a.plan === b.plan && a.progressAt === b.progressAt && a.phase === b.phase && a.soakUntil === b.soakUntil

/** Remembers when each active rollout last made progress. */
export class ProgressTimes {
  rollouts: readonly TimedRollout[] = []

  /** Returns whether any rollout has moved, as it has not with a repeated value or a write for another app. */
  update(view: DutyView): boolean {
    const { monotonic, wall } = view.now
    const before = new Map(this.rollouts.map(rollout => [rollout.app.layer, rollout]))
    let hasMoved = false
    this.rollouts = activeRollouts(view).map(rollout => {
      const app = withSharedProgress(view, rollout.app)
      const earlier = before.get(app.layer)
      hasMoved ||= earlier === undefined || !isSameStep(earlier.app, app)
      return earlier?.app.progressAt === app.progressAt
        ? { ...earlier, app, plan: rollout.plan }
        : { app, plan: rollout.plan, since: monotonic, from: millis(Math.max(app.progressAt, wall)) }
    })
    return hasMoved || this.rollouts.length !== before.size
  }
}

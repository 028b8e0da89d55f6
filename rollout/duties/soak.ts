import { isReachable } from '../../protocol/index.ts'
import { isSoaking, soakBlockers, soakStallsAt } from '../ledger/apps/soak.ts'
import { soakOf } from '../ledger/rules/stages.ts'
import { hasBit } from '../ledger/state/bits.ts'
import { rolloutsIn } from '../ledger/state/read.ts'
import type { AppState } from '../ledger/state/value.ts'
import { failingLayers } from '../members.ts'
import type { Duty, DutyAction, DutyView, Finding } from './duty.ts'
import { ProgressTimes, type Rollout, TIMER_PACING, type TimedRollout, timesRollouts } from './progress.ts'

const RECHECK_MS = 1_000
/** How long a soak waits for an unknown host, because a voter that has just started does not know all members yet. */
const MEMBER_SYNC_MS = 15_000
/** How long a host gets, after the plan's deadline, to bring its failure into the ledger. */
const REPORT_MS = 30_000

/** The times are monotonic. */
interface Soak {
  readonly ends: number
  /** When this node last saw that an updated host was down after the soak's time was up. */
  blockedAt?: number
}

const idOf = ({ generation, wave, soakUntil }: AppState): string => `${generation} ${wave} ${soakUntil}`

/** Ends a stage's soak once its time is up and its hosts serve, or pauses the rollout if one of them stays down. */
export const soak: Duty = {
  name: 'soak',
  pacing: TIMER_PACING,
  applies: timesRollouts,
  start({ value, plans }) {
    const foundRunning = new Set(rolloutsIn(value, plans).map(idOf))
    const times = new ProgressTimes()
    const soaking = (): TimedRollout[] => times.rollouts.filter(({ app }) => isSoaking(app))
    let soaks = new Map<string, Soak>()

    function begin({ now }: DutyView, { app, plan }: Rollout): Soak {
      const wholeMs = soakOf(app, plan)
      // Only the wall clock can tell what is left of a soak that began earlier, and a restart must not reset it.
      const leftMs = foundRunning.has(idOf(app)) ? Math.min(Math.max(app.soakUntil - now.wall, 0), wholeMs) : wholeMs
      return { ends: now.monotonic + leftMs }
    }

    return {
      observe(view) {
        const hasMoved = times.update(view)
        soaks = new Map(times.rollouts.map(each => [idOf(each.app), soaks.get(idOf(each.app)) ?? begin(view, each)]))
        return hasMoved
      },
      look: view => soaking().map(rollout => judge(view, rollout, soaks.get(idOf(rollout.app))!)),
    }
  },
}

function judge(view: DutyView, rollout: TimedRollout, state: Soak): Finding {
  const leftMs = state.ends - view.now.monotonic
  if (leftMs > 0) return { type: 'later', inMs: leftMs }
  const action = afterSoak(view, rollout, state)
  if (action === undefined) return { type: 'later', inMs: RECHECK_MS }
  const { app, plan } = rollout
  return { type: 'due', key: `${action.type} ${idOf(app)} ${app.progressAt}`, action, rosterSize: plan.roster.length }
}

/** Returns the action that is due after a soak's time is up, or undefined to keep waiting. */
function afterSoak(view: DutyView, rollout: TimedRollout, state: Soak): DutyAction | undefined {
  const { app, plan, since } = rollout
  const { generation } = app
  const at = view.now.monotonic
  if (soakBlockers(app, plan, view.members).length > 0) {
    state.blockedAt = at
    const idleMs = at - Math.max(state.ends, since)
    if (app.phase === 'paused' || idleMs < plan.deadline + plan.progressDeadline) return undefined
    const reason = 'the soak cannot end while an updated host is down'
    return { type: 'stall', generation, reason, now: soakStallsAt(app, plan) }
  }
  // Give a host that has returned time to run its checks.
  const due = state.blockedAt === undefined ? state.ends : state.blockedAt + plan.minHealthy
  if (at < due || mayStillFail(view, rollout, at - due)) return undefined
  // Name the soak, so that a node with a stale value cannot end a later one.
  return { type: 'soaked', generation, wave: app.wave, now: app.soakUntil }
}

/**
 * Whether an updated host may be about to fail, `lateMs` after the soak was due to end. A host that was cut off waits
 * up to the plan's `deadline` to recover before it records a failure in the ledger.
 */
function mayStillFail({ members }: DutyView, { app, plan }: Rollout, lateMs: number): boolean {
  if (lateMs >= plan.deadline + REPORT_MS) return false
  return plan.roster.some((node, index) => {
    if (!hasBit(app.ok, index) || hasBit(app.failed, index)) return false
    if (app.permits.some(permit => permit.node === node)) return false
    const member = members.find(node)
    if (member === undefined) return lateMs < MEMBER_SYNC_MS
    if (member.status === 'suspect' && member.class !== 'intermittent') return true
    return isReachable(member) && failingLayers(member).includes(app.layer)
  })
}

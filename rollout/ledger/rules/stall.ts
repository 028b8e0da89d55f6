import { type Millis, type NodeId, type Plan, windowsAt } from '../../../protocol/index.ts'
import { hasBit } from '../state/bits.ts'
import type { RolloutState } from '../state/value.ts'
import { activePhase, stageEnd } from './stages.ts'

/**
 * Returns a reason if the rollout has made no progress for `deadline + progressDeadline`. It does not count as stalled:
 * - if it is local (needs no voters) or is soaking;
 * - if maintenance windows were closed at the start or end of that period, unless it is rolling back. A single window
 *   shorter than the period therefore cannot cause a stall.
 */
export function missedProgressDeadline(app: RolloutState, plan: Plan, now: Millis): string | undefined {
  if (app.phase !== 'canary' && app.phase !== 'rolling' && app.phase !== 'reversing') return undefined
  if (app.local) return undefined
  const timeoutMs = plan.deadline + plan.progressDeadline
  const idleMs = now - app.progressAt
  if (idleMs < timeoutMs) return undefined
  if (app.phase !== 'reversing') {
    const open = (at: number): boolean => windowsAt(plan.windows, at as Millis).open
    if (!open(now) || !open(now - timeoutMs)) return undefined
  }
  const long = idleMs < 120_000 ? `${Math.round(idleMs / 1000)} seconds` : `${Math.round(idleMs / 60_000)} minutes`
  return `nothing has moved for ${long}`
}

/** The nodes that a rollout is waiting for: permit holders and the stage's pending nodes, except drained ones. */
export function awaited(app: RolloutState, plan: Plan): readonly NodeId[] {
  const back = activePhase(app) === 'reversing'
  const holders = app.permits.filter(({ kind }) => kind !== 'drain').map(({ node }) => node)
  const drained = new Set(app.permits.filter(({ kind }) => kind === 'drain').map(({ node }) => node))
  const end = stageEnd(app, plan)
  const pending = plan.roster.filter((node, index) => {
    if (hasBit(app.writtenOff, index) || drained.has(node)) return false
    const ok = hasBit(app.ok, index)
    return back ? ok : index < end && !ok && !hasBit(app.failed, index)
  })
  return [...new Set([...holders, ...pending])]
}

import type { Millis, NodeId, Plan, RolloutPhase, Statement } from '../../../protocol/index.ts'
import { hasBit } from '../bits.ts'
import { isFenced } from '../exclusions.ts'
import { appState, phaseOfPlan } from '../read.ts'
import { WRITTEN_OFF } from '../readmit.ts'
import { describeReason } from '../reasons.ts'
import { refuse } from '../refusal.ts'
import { activePhase, isOver } from '../stages.ts'
import { stalled } from '../stall.ts'
import type { AppState, LedgerAction, LedgerValue, Refusal } from '../value.ts'
import type { LocalLedger } from './ledger.ts'

// Keeps the local ledger in sync with the group's: starts plans, applies operator commands and reports results.

export interface ReconcileInput {
  readonly node: NodeId
  readonly own: LocalLedger
  /** The last known value of the group's ledger. */
  readonly group: LedgerValue | undefined
  /** True if `group` comes from a recent quorum read; false if no quorum is reachable. */
  readonly hasQuorum: boolean
  /** The group's plans known to this node, newest first. */
  readonly plans: readonly Statement<Plan>[]
  readonly now: Millis
}

/** The next step that brings the two ledgers in sync. */
export type ReconcileStep =
  | { readonly type: 'begin'; readonly plan: Statement<Plan> }
  /** Start the plan in the group's ledger, which has not seen it yet. */
  | { readonly type: 'announce'; readonly plan: Statement<Plan> }
  /** Copy an operator command from the group's ledger to the local one. */
  | { readonly type: 'apply-order'; readonly action: 'pause' | 'resume' | 'abort' | 'undo'; readonly reason: string }
  /** Report this node's result to the group's ledger. */
  | { readonly type: 'report'; readonly action: Unstamped<Extract<LedgerAction, { type: 'already' | 'unwell' }>> }
type Unstamped<T> = T extends unknown ? Omit<T, 'now'> : never

/** How long after its deadline a local plan counts as stalled. */
const STALLED_AFTER_MS = 10 * 60_000

/** Returns undefined while the two ledgers are in sync, as far as this node knows. */
export function nextReconcileStep(input: ReconcileInput): ReconcileStep | undefined {
  const { node, own, group, hasQuorum, plans, now } = input
  // Oldest first, so that a plan is not skipped in favour of a newer one for another layer.
  const following = plans.findLast(plan => refusalOf(plan, input) === undefined)
  // A plan spreads before the group's ledger accepts it, and may be refused there. With a quorum, wait for that.
  if (following !== undefined && (!hasQuorum || phaseIn(group, following) !== undefined))
    return { type: 'begin', plan: following }
  if (!hasQuorum || group === undefined || own.plan === null) return undefined
  const phase = phaseIn(group, own.plan)
  if (phase === undefined) return now <= own.plan.body.notAfter ? { type: 'announce', plan: own.plan } : undefined
  const rollout = appState(group, own.plan.body.layer)
  return orderToApply(own, phase, describeReason(rollout.reason)) ?? report(node, own, rollout, own.plan.body)
}

/** Why this node will not start a local plan, if there is a reason. The signatures have already been verified. */
export function refusalOf(
  plan: Statement<Plan>,
  { node, own, group, plans, now }: ReconcileInput,
): Refusal | undefined {
  const { generation, layer, coordination, roster, notAfter } = plan.body
  if (coordination !== 'local') return refuse('phase', `plan ${generation} needs permits from the group's ledger`)
  if (!roster.includes(node)) return refuse('not-in-roster', `plan ${generation} does not name this node`)
  if (own.value.plan === plan.id) return refuse('unchanged', `generation ${generation} is ${own.value.phase} here`)
  if (group != null && isFenced(group, node)) return refuse('fenced', WRITTEN_OFF)
  const later = plans.find(
    ({ body }) =>
      body.generation > generation &&
      (body.layer === layer || body.coordination !== 'local') &&
      body.roster.includes(node),
  )
  // A later plan that has not arrived yet may name this node.
  const unseen = group !== undefined && group.generation > generation && !plans.some(({ id }) => id === group.plan)
  const known = Math.max(own.value.generation, later?.body.generation ?? 0, unseen ? group.generation : 0)
  if (generation <= known)
    return refuse('stale', `generation ${generation} is not newer than generation ${known}, which this node knows of`)
  if (own.plan !== null && own.plan.body.layer !== layer && mustFinishFirst(own, plans, node, now))
    return refuse(
      'turn',
      `the plan is queued behind generation ${own.value.generation}, which this node is still applying`,
    )
  if (now > notAfter)
    return refuse('expired', `plan ${generation} expired on ${new Date(notAfter).toISOString()}; draft it again`)
  const phase = phaseIn(group, plan)
  return phase === undefined || phase === 'rolling' || phase === 'soaking' || phase === 'done'
    ? undefined
    : refuse('phase', `generation ${generation} is ${phase}`)
}

/**
 * Whether the current local plan must finish before a plan for another layer starts. It need not if it is stalled (it
 * may be waiting for that very plan) or if the group has moved on.
 */
function mustFinishFirst(
  { value, plan }: LocalLedger,
  plans: ReconcileInput['plans'],
  node: NodeId,
  now: Millis,
): boolean {
  if (plan === null || isOver(value.phase) || value.phase === 'paused') return false
  if (value.phase !== 'reversing' && now > plan.body.notAfter) return false
  const isFollowed = plans.some(
    ({ body }) => body.generation > value.generation && body.coordination !== 'local' && body.roster.includes(node),
  )
  return !isFollowed && stalled(value, { ...plan.body, progressDeadline: STALLED_AFTER_MS }, now) === undefined
}

/**
 * A plan's phase in the group's ledger; undefined if the ledger has not reached its generation. A plan that the ledger
 * skipped or has forgotten counts as aborted.
 */
function phaseIn(group: LedgerValue | undefined, { id, body }: Statement<Plan>): RolloutPhase | undefined {
  if (group === undefined || group.generation < body.generation) return undefined
  return phaseOfPlan(group, id) ?? 'aborted'
}

function orderToApply({ value }: LocalLedger, phase: RolloutPhase, reason: string): ReconcileStep | undefined {
  const order = (action: Extract<ReconcileStep, { type: 'apply-order' }>['action']): ReconcileStep => ({
    type: 'apply-order',
    action,
    reason,
  })
  switch (phase) {
    case 'paused':
      return value.phase === 'rolling' || value.phase === 'soaking' ? order('pause') : undefined
    case 'rolling':
    case 'soaking':
    case 'done':
      // A rollout that paused because it failed on this node stays paused, even if the group continues.
      return value.phase === 'paused' && !hasBit(value.failed, 0) ? order('resume') : undefined
    case 'aborted':
      return isOver(value.phase) ? undefined : order('abort')
    case 'reversing':
    case 'rolled-back':
      return value.phase === 'reversing' || value.phase === 'rolled-back' ? undefined : order('undo')
    default:
      return undefined
  }
}

/** This node's result, if the group's ledger does not have it yet. */
function report(node: NodeId, { value }: LocalLedger, group: AppState, plan: Plan): ReconcileStep | undefined {
  const index = plan.roster.indexOf(node)
  if (group.plan !== value.plan || index < 0) return undefined
  const { generation } = plan
  const phase = activePhase(group)
  const already = (image: Plan['image']): ReconcileStep => ({
    type: 'report',
    action: { type: 'already', node, generation, image },
  })
  if (phase === 'reversing')
    return value.phase === 'rolled-back' && plan.previous !== null && hasBit(group.ok, index)
      ? already(plan.previous)
      : undefined
  if (phase !== 'rolling' && phase !== 'soaking') return undefined
  if (hasBit(value.failed, 0))
    return hasBit(group.failed, index)
      ? undefined
      : { type: 'report', action: { type: 'unwell', node, generation, reason: value.reason.slice(0, 512) } }
  return value.phase === 'done' && !hasBit(group.ok, index) ? already(plan.image) : undefined
}

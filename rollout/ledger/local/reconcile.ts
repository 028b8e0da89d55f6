import {
  backoffMs,
  type Millis,
  type NodeId,
  type Plan,
  type RolloutPhase,
  type Statement,
} from '../../../protocol/index.ts'
import { isDenied, isWrittenOff } from '../rules/exclusions.ts'
import { WRITTEN_OFF } from '../rules/readmit.ts'
import { refuse } from '../rules/refusal.ts'
import { activePhase, isOver } from '../rules/stages.ts'
import { hasBit } from '../state/bits.ts'
import { appState } from '../state/read.ts'
import { describeReason } from '../state/reasons.ts'
import { type AppState, type LedgerAction, type Refusal, UNHEALTHY } from '../state/value.ts'
import { isPostponed, type LocalLedger } from './ledger.ts'
import { binds, isDismissed, isLocalFor, type LocalView, laterPlans, phaseIn } from './precedence.ts'
import { localLedgerOf } from './state.ts'

// Keeps the local ledgers in sync with the group's: starts plans, applies operator commands and reports results.

export interface ReconcileInput extends LocalView {
  /** True if `group` comes from a recent quorum read; false if no quorum is reachable. */
  readonly hasQuorum: boolean
  readonly now: Millis
}

/** The next step in syncing this node's local ledger for an app with the group's ledger. */
export type ReconcileStep =
  | { readonly type: 'begin'; readonly plan: Statement<Plan> }
  /** Start the plan in the group's ledger, which has not seen it yet. */
  | { readonly type: 'announce'; readonly plan: Statement<Plan> }
  /** Copy an operator command from the group's ledger to the local one. */
  | {
      readonly type: 'apply-order'
      readonly layer: string
      readonly action: 'pause' | 'resume' | 'abort' | 'undo'
      readonly reason: string
    }
  /** Report this node's result to the group's ledger. */
  | {
      readonly type: 'report'
      readonly action: Unstamped<Extract<LedgerAction, { type: 'already' | typeof UNHEALTHY }>>
    }
type Unstamped<T> = T extends unknown ? Omit<T, 'now'> : never

/** Returns the steps that sync the local and group ledgers: at most one per app, oldest plan first. */
export function reconcileSteps(input: ReconcileInput): ReconcileStep[] {
  const { state, plans } = input
  const relevant = [...state.ledgers.map(({ plan }) => plan!), ...plans.filter(plan => isLocalFor(plan, input))]
  const layers = relevant.sort((a, b) => b.body.generation - a.body.generation).map(({ body }) => body.layer)
  return [...new Set(layers)].reverse().flatMap(layer => nextStep(input, layer) ?? [])
}

function nextStep(input: ReconcileInput, layer: string): ReconcileStep | undefined {
  const { node, state, group, hasQuorum, plans, now } = input
  const own = localLedgerOf(state, layer)
  const following = plans.find(plan => plan.body.layer === layer && refusalOf(plan, input) === undefined)
  // Gossip can deliver a plan that the group's ledger later refuses. So if a quorum is reachable, start the plan only
  // after that ledger has accepted it.
  if (following !== undefined && (!hasQuorum || phaseIn(group, following) !== undefined))
    return { type: 'begin', plan: following }
  if (!hasQuorum || group === undefined || own.plan === null) return undefined
  const phase = phaseIn(group, own.plan)
  if (phase === undefined) return now <= own.plan.body.notAfter ? { type: 'announce', plan: own.plan } : undefined
  const rollout = appState(group, layer)
  return orderToApply(own, phase, describeReason(rollout.reason), input) ?? report(node, own, rollout, own.plan.body)
}

/**
 * Returns why this node refuses to start a local plan, or undefined. Assumes that the plan's signatures are verified.
 */
export function refusalOf(plan: Statement<Plan>, input: ReconcileInput): Refusal | undefined {
  const { node, state, group, plans, now } = input
  const { generation, layer, coordination, notAfter } = plan.body
  if (coordination !== 'local')
    return refuse(
      'phase',
      `this node cannot start plan ${generation} on its own: it needs permits from the group's ledger`,
    )
  if (binds(plan.body, input) !== true)
    return refuse('not-in-roster', `plan ${generation} does not include this node, by name or selector`)
  const own = localLedgerOf(state, layer)
  if (own.value.plan === plan.id) return refuse('unchanged', `generation ${generation} is ${own.value.phase} here`)
  if (group != null && isWrittenOff(group, node)) return refuse('fenced', WRITTEN_OFF)
  // Refuse this plan if a newer one is known. That includes plans that the group's ledger lists but this node has not
  // received, since they may apply to this node.
  const history = group === undefined ? [] : appState(group, layer).history
  const unseen = history.findLast(past => past.generation > generation && !plans.some(({ id }) => id === past.plan))
  const known = Math.max(own.value.generation, laterPlans(plan, input)[0]?.generation ?? 0, unseen?.generation ?? 0)
  if (generation <= known)
    return refuse(
      'stale',
      `generation ${generation} is not newer than generation ${known}, the latest that this node has seen`,
    )
  if (now > notAfter)
    return refuse('expired', `plan ${generation} expired on ${new Date(notAfter).toISOString()}; draft it again`)
  const phase = phaseIn(group, plan)
  if (phase !== undefined && phase !== 'rolling' && phase !== 'soaking' && phase !== 'done')
    return refuse('phase', `generation ${generation} is ${phase}`)
  return isDismissed(plan, input)
    ? refuse('stale', `generation ${generation} was cancelled, or replaced by a newer rollout in its group`)
    : undefined
}

/**
 * The backoff for retrying an update that could not be verified because the host went offline. Without it, a host that
 * never stays online until the health deadline would go out of service for another attempt every time it connects.
 */
const RETRY_MS = { first: 10 * 60_000, last: 24 * 3_600_000, factor: 4 }
const IMMEDIATE_RETRIES = 2

/**
 * Whether it is time to retry a plan that this host rolled back because it could not verify the update while offline.
 */
function mayRetry({ plan, retries }: LocalLedger, input: ReconcileInput): boolean {
  const { count = 0, at = 0 } = retries ?? {}
  if (count >= IMMEDIATE_RETRIES && input.now - at < backoffMs(RETRY_MS, count - IMMEDIATE_RETRIES)) return false
  return refusalOf(plan!, { ...input, state: { ...input.state, ledgers: [] } }) === undefined
}

function orderToApply(
  own: LocalLedger,
  phase: RolloutPhase,
  reason: string,
  input: ReconcileInput,
): ReconcileStep | undefined {
  const { value, plan } = own
  const order = (action: Extract<ReconcileStep, { type: 'apply-order' }>['action']): ReconcileStep => ({
    type: 'apply-order',
    layer: plan!.body.layer,
    action,
    reason,
  })
  switch (phase) {
    case 'paused':
      return value.phase === 'rolling' || value.phase === 'soaking' ? order('pause') : undefined
    case 'rolling':
    case 'soaking':
    case 'done':
      if (isPostponed(value)) return mayRetry(own, input) ? order('resume') : undefined
      // If the local rollout paused after a failure on this node, keep it paused even when the group's rollout
      // continues.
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

/** Returns the step that reports this node's result, if the group's ledger does not have the result yet. */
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
  const proof = isDenied(value, plan.image) ? {} : ({ inconclusive: true } as const)
  if (hasBit(value.failed, 0))
    return hasBit(group.failed, index)
      ? undefined
      : { type: 'report', action: { type: UNHEALTHY, node, generation, reason: value.reason.slice(0, 512), ...proof } }
  return value.phase === 'done' && !hasBit(group.ok, index) ? already(plan.image) : undefined
}

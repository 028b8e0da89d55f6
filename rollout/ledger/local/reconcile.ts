import type { Millis, NodeId, Plan, RolloutPhase, Statement } from '../../../protocol/index.ts'
import { hasBit } from '../bits.ts'
import { refuse } from '../refusal.ts'
import { activePhase, isOver } from '../stages.ts'
import { stalled } from '../stall.ts'
import type { Action, LedgerValue, Refusal } from '../value.ts'
import type { LocalLedger } from './ledger.ts'

// How a node's own ledger and that of its group keep step: plans begin here, operators' orders arrive, and what became of it is told.

export interface Situation {
  readonly node: NodeId
  readonly own: LocalLedger
  /** The group's ledger as it was last heard of. */
  readonly group: LedgerValue | undefined
  /** That is what a quorum said a moment ago; false: no quorum can be reached. */
  readonly certain: boolean
  /** The plans of the group that are known here, the newest first. */
  readonly plans: readonly Statement<Plan>[]
  readonly now: Millis
}

/** What is to be done next, and to which ledger. */
export type Course =
  | { readonly type: 'begin'; readonly plan: Statement<Plan> }
  /** The group's ledger has never heard of what this node carries out. */
  | { readonly type: 'announce'; readonly plan: Statement<Plan> }
  /** An operator's order that the group's ledger has, for the own one. */
  | { readonly type: 'obey'; readonly action: 'pause' | 'resume' | 'abort' | 'undo'; readonly reason: string }
  /** What became of this node, for the group's. */
  | { readonly type: 'report'; readonly action: Unstamped<Extract<Action, { type: 'already' | 'unwell' }>> }
type Unstamped<T> = T extends unknown ? Omit<T, 'now'> : never

/** So long after its deadline nothing more is expected of a plan that nobody else waits for. Milliseconds. */
const STANDS_STILL = 10 * 60_000

/** Undefined while both are in step, as far as can be known. */
export function nextCourse(situation: Situation): Course | undefined {
  const { node, own, group, certain, plans, now } = situation
  // The oldest first: of each layer the newest is left, and none is passed over for one that is about another layer.
  const following = plans.findLast(plan => refusalOf(plan, situation) === undefined)
  // The plan is on its way before the ledger names it, and there it may be refused: where voters can be asked, theirs is the word.
  if (following !== undefined && (!certain || phaseIn(group, following) !== undefined))
    return { type: 'begin', plan: following }
  if (!certain || group === undefined || own.plan === null) return undefined
  const phase = phaseIn(group, own.plan)
  if (phase === undefined) return now <= own.plan.body.notAfter ? { type: 'announce', plan: own.plan } : undefined
  return obey(own, phase, group) ?? report(node, own, group, own.plan.body)
}

/** Why a node does not begin to carry out a plan by itself, or undefined. That its signatures are enough has been seen to before. */
export function refusalOf(plan: Statement<Plan>, { node, own, group, plans, now }: Situation): Refusal | undefined {
  const { generation, layer, coordination, roster, notAfter } = plan.body
  if (coordination !== 'local') return refuse('phase', `plan ${generation} is carried out under permits of its group`)
  if (!roster.includes(node)) return refuse('not-in-roster', `plan ${generation} does not name this node`)
  if (own.value.plan === plan.id) return refuse('unchanged', `generation ${generation} is ${own.value.phase} here`)
  if (group?.fenced.includes(node)) return refuse('fenced', 'it was written off; it has to join again as a new node')
  const later = plans.find(
    ({ body }) =>
      body.generation > generation &&
      (body.layer === layer || body.coordination !== 'local') &&
      body.roster.includes(node),
  )
  // A later generation whose plan has not come here yet may name this node.
  const unseen = group !== undefined && group.generation > generation && !plans.some(({ id }) => id === group.plan)
  const known = Math.max(own.value.generation, later?.body.generation ?? 0, unseen ? group.generation : 0)
  if (generation <= known)
    return refuse('stale', `generation ${generation} is not newer than generation ${known}, which this node knows of`)
  if (own.plan !== null && own.plan.body.layer !== layer && isGoing(own, plans, node, now))
    return refuse('turn', `it follows generation ${own.value.generation}, which this node is carrying out`)
  if (now > notAfter)
    return refuse('expired', `plan ${generation} expired on ${new Date(notAfter).toISOString()}; draft it again`)
  const phase = phaseIn(group, plan)
  return phase === undefined || phase === 'rolling' || phase === 'soaking' || phase === 'done'
    ? undefined
    : refuse('phase', `generation ${generation} is ${phase}`)
}

/**
 * Whether what this node carries out is to be brought to its end before a plan for another layer takes its place: not where it stands still, since it may wait for that very
 * plan, nor where its group has gone on without it.
 */
function isGoing({ value, plan }: LocalLedger, plans: Situation['plans'], node: NodeId, now: Millis): boolean {
  if (plan === null || isOver(value.phase) || value.phase === 'paused') return false
  if (value.phase !== 'reversing' && now > plan.body.notAfter) return false
  const isFollowed = plans.some(
    ({ body }) => body.generation > value.generation && body.coordination !== 'local' && body.roster.includes(node),
  )
  return !isFollowed && stalled(value, { ...plan.body, progressDeadline: STANDS_STILL }, now) === undefined
}

/** How a plan stands by the group's ledger; undefined where that has not got to it. One that it has forgotten, or never took, is over. */
function phaseIn(group: LedgerValue | undefined, { id, body }: Statement<Plan>): RolloutPhase | undefined {
  if (group === undefined || group.generation < body.generation) return undefined
  if (group.plan === id) return group.phase
  return group.history.find(({ plan }) => plan === id)?.end?.phase ?? 'aborted'
}

function obey({ value }: LocalLedger, phase: RolloutPhase, { reason }: LedgerValue): Course | undefined {
  const order = (action: Extract<Course, { type: 'obey' }>['action']): Course => ({ type: 'obey', action, reason })
  switch (phase) {
    case 'paused':
      return value.phase === 'rolling' || value.phase === 'soaking' ? order('pause') : undefined
    case 'rolling':
    case 'soaking':
    case 'done':
      // What stopped because it failed here does not go on because others do.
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

/** What the group's ledger does not know yet of this node. */
function report(node: NodeId, { value }: LocalLedger, group: LedgerValue, plan: Plan): Course | undefined {
  const index = plan.roster.indexOf(node)
  if (group.plan !== value.plan || index < 0) return undefined
  const { generation } = plan
  const phase = activePhase(group)
  const already = (image: Plan['image']): Course => ({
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

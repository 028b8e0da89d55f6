import type { Digest, Millis, Plan, Statement } from '../../protocol/index.ts'
import { generationsOf } from '../ledger/history.ts'
import { isDenied } from '../ledger/index.ts'
import { activePhase, hasFailed, isOver, settled } from '../ledger/stages.ts'
import type { Generation, LedgerValue } from '../ledger/value.ts'

/** A plan that a host has, and whether its `select` matches that host. A plan without `select` matches none. */
export interface KnownPlan {
  readonly plan: Statement<Plan>
  readonly selects: boolean
}
export type KnownPlans = (id: Digest) => KnownPlan | undefined

/** One layer of one host. */
export interface DesiredInput {
  readonly now: Millis
  readonly value: LedgerValue
  readonly plans: KnownPlans
  readonly layer: string
  readonly current: Digest | null
  /** The layer fails its checks. */
  readonly failing: boolean
}

/**
 * Why a host stays on its image. `on-target` and `unselected` are as the operator wants it, `rollout` ends by itself,
 * and `held` needs an operator.
 */
export type StayCause = 'on-target' | 'unselected' | 'rollout' | 'held'

export type Desired =
  /** `plan` sets the pace, the windows and the barriers. `revert` leaves an image whose rollout was undone. */
  | {
      readonly type: 'move'
      readonly kind: 'replace' | 'revert'
      readonly image: Digest
      readonly plan: Statement<Plan>
    }
  | { readonly type: 'stay'; readonly cause: StayCause; readonly reason: string }

const stay = (cause: StayCause, reason: string): Desired => ({ type: 'stay', cause, reason })
const missing = ({ generation }: Pick<Generation, 'generation'>): Desired =>
  stay('held', `plan ${generation} has not reached this node yet`)
const REMEDY = 'start a rollout to update it'

/**
 * The image that a layer should move to, or why it stays. It depends only on the ledger and the signed plans, so it holds
 * for every member, whenever it joined and whatever it missed. Rosters play no part here: see target.ts.
 */
export function desiredImage(input: DesiredInput): Desired {
  const value = settled(input.value)
  const { layer, current } = input
  const generations = generationsOf(value)
    .filter(each => each.layer === layer)
    .toReversed()
  const [newest] = generations
  if (newest !== undefined && !isOver(newest.phase)) return duringRollout(input, value, newest)
  const target = value.targets[layer]
  if (target === undefined) return stay('on-target', `no rollout of layer ${layer} has completed`)
  if (current === target) return stay('on-target', "it runs the group's target")
  return towardsTarget(input, value, generations, target)
}

/** A serving host waits for the outcome. A failing one has nothing to lose, and would use up the rollout's budget. */
function duringRollout(
  { now, plans, current, failing }: DesiredInput,
  value: LedgerValue,
  newest: Generation,
): Desired {
  const known = plans(newest.plan)
  if (known === undefined) return missing(newest)
  const { plan, selects } = known
  const { image, previous, select, notAfter } = plan.body
  if (activePhase(value) === 'reversing') {
    const goesBack = current === image ? select !== undefined : selects && failing
    if (goesBack && previous !== null && previous !== current)
      return { type: 'move', kind: 'revert', image: previous, plan }
  } else if (selects && failing && current !== image && now <= notAfter && !hasFailed(value, plan.body))
    return { type: 'move', kind: 'replace', image, plan }
  const follows = selects ? '; this node is not in its roster, and follows when it has finished' : ''
  return stay('rollout', `generation ${value.generation} is ${value.phase}${follows}`)
}

/** Walks back through the layer's generations, newest first, to the one that wants this host on the target. */
function towardsTarget(
  input: DesiredInput,
  value: LedgerValue,
  generations: readonly Generation[],
  target: Digest,
): Desired {
  const { plans, current } = input
  /** A later plan for this host ends the hold of an abort, even if that plan was rolled back. */
  let isSuperseded = false
  let excluded: Desired | undefined
  for (const past of generations) {
    const { generation, phase, image } = past
    if (phase === 'done' && image !== target) break
    const known = plans(past.plan)
    if (phase === 'aborted') {
      if (!isSuperseded) return excluded ?? stay('held', `generation ${generation} was aborted; undo it or ${REMEDY}`)
      if (current === image && known?.plan.body.reversible !== true)
        return stay('held', `it runs the irreversible image of the aborted generation ${generation}; ${REMEDY}`)
      continue
    }
    if (known === undefined) return missing(past)
    const { plan, selects } = known
    if (phase === 'done' && selects) return forwardTo(plan, input, value)
    if (phase === 'done') excluded ??= exclusion(plan.body)
    else if (current === image && plan.body.select !== undefined)
      return { type: 'move', kind: 'revert', image: target, plan }
    isSuperseded ||= selects
  }
  return excluded ?? stay('held', `the ledger no longer says which hosts its target is for; ${REMEDY}`)
}

/** Why a completed plan does not bind this host. A restart says nothing about that. */
function exclusion({ generation, select, purpose }: Plan): Desired | undefined {
  if (select !== undefined) return stay('unselected', `plan ${generation} does not select this node`)
  return purpose === 'restart'
    ? undefined
    : stay('held', `plan ${generation} binds only the hosts of its roster; ${REMEDY}`)
}

function forwardTo(plan: Statement<Plan>, { now }: DesiredInput, value: LedgerValue): Desired {
  const { generation, image, version, force, coordination, notAfter } = plan.body
  if ((isDenied(value, image) && !force) || (value.plan === plan.id && hasFailed(value, plan.body)))
    return stay('held', `the target ${version} has failed in this group; roll it out with --force, or another image`)
  // A local plan counts as done before any host has run it, so its expiry keeps applying.
  if (coordination === 'local' && now > notAfter)
    return stay('held', `plan ${generation} expired on ${new Date(notAfter).toISOString()}; ${REMEDY}`)
  return { type: 'move', kind: 'replace', image, plan }
}

/**
 * Where a host stands on a plan's upgrade path. The image of a generation that did not complete is in no lineage, so it
 * counts as the image before it.
 */
export function positionOf({ value, plans, layer, current }: DesiredInput, { lineage }: Plan): Digest | null {
  if (lineage.some(({ image }) => image === current)) return current
  const origin = generationsOf(value).findLast(past => past.layer === layer && past.image === current)
  return (origin && plans(origin.plan)?.plan.body.previous) ?? current
}

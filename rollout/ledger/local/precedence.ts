import type { Digest, NodeId, Plan, RolloutPhase, Statement } from '../../../protocol/index.ts'
import type { HostLabels } from '../../placement/index.ts'
import { isOver } from '../rules/stages.ts'
import { hasBit } from '../state/bits.ts'
import { appState, phaseOfPlan } from '../state/read.ts'
import type { LedgerValue } from '../state/value.ts'
import type { LocalLedger } from './ledger.ts'
import type { LocalState } from './state.ts'

// Decides for each app whether a node follows its local ledger or the group's.

export interface LocalView {
  readonly node: NodeId
  readonly isIntermittent: boolean
  readonly matches: HostLabels['matches']
  readonly state: LocalState
  /** The last known value of the group's ledger. */
  readonly group: LedgerValue | undefined
  /** The group's plans known to this node, newest first. */
  readonly plans: readonly Statement<Plan>[]
}

/**
 * Whether a plan applies to this node; undefined while its host selector is being compiled. A host must normally be
 * listed in `roster`, or else it updates later with a permit from the group's ledger. An intermittent device need only
 * match the selector, since `roster` omits devices that were never online or have dropped off the member list.
 */
export const binds = ({ roster, select }: Plan, { node, isIntermittent, matches }: LocalView): boolean | undefined =>
  roster.includes(node) || (isIntermittent && select !== undefined && matches(select))

export const isLocalFor = ({ body }: Statement<Plan>, view: LocalView): boolean =>
  body.coordination === 'local' && binds(body, view) === true

/**
 * A plan's phase in the group's ledger; undefined if the ledger has not reached its generation. A plan that the ledger
 * skipped or has forgotten counts as aborted.
 */
export function phaseIn(group: LedgerValue | undefined, { id, body }: Statement<Plan>): RolloutPhase | undefined {
  if (group === undefined || group.generation < body.generation) return undefined
  return phaseOfPlan(group, id) ?? 'aborted'
}

const isUndone = (phase: RolloutPhase | undefined): boolean => phase === 'reversing' || phase === 'rolled-back'

/**
 * Returns the later plans for the same app that may apply to this node, newest first. Omits those known to be rolled
 * back.
 */
export const laterPlans = ({ body: { generation, layer } }: Statement<Plan>, view: LocalView): Plan[] =>
  view.plans
    .filter(({ body }) => body.generation > generation && body.layer === layer && binds(body, view) !== false)
    .filter(plan => !isUndone(phaseIn(view.group, plan)))
    .map(({ body }) => body)

/**
 * Whether the group's ledger has overridden a local plan: the app was stopped or removed, or has a newer plan with
 * `coordination: group`.
 */
function isTakenOver({ body }: Statement<Plan>, { group, plans }: LocalView): boolean {
  if (group === undefined || group.generation < body.generation) return false
  const { history, stopped, target, isRemoved } = appState(group, body.layer)
  if (history.length === 0) return isRemoved || target !== null
  return history
    .filter(({ generation }) => generation >= body.generation)
    .some(past => stopped || plans.find(({ id }) => id === past.plan)?.body.coordination === 'group')
}

/**
 * Whether this node has finished a plan with `coordination: local` and must now follow the group's ledger. That is the
 * case if:
 * - the app's latest plan does not apply to the node, or
 * - the latest plan superseded this plan and was then undone, or
 * - this plan was undone and does not list the node. Such a node may have no earlier image to roll back to.
 */
function isLeftBehind(plan: Statement<Plan>, view: LocalView): boolean {
  const { node, state, group, plans } = view
  const own = state.ledgers.find(({ value }) => value.plan === plan.id)?.value
  if (own === undefined || group === undefined) return false
  const wasUndone = isUndone(phaseIn(group, plan))
  const isFinished = hasBit(own.failed, 0) || (isOver(own.phase) && (own.phase === 'rolled-back') === wasUndone)
  if (!isFinished) return false
  if (wasUndone && !plan.body.roster.includes(node)) return true
  const latest = plans.find(({ id }) => id === appState(group, plan.body.layer).history.at(-1)?.plan)
  if (latest === undefined || latest.body.generation <= own.generation) return false
  return binds(latest.body, view) === false || (phaseIn(group, plan) === 'aborted' && isUndone(phaseIn(group, latest)))
}

export const isDismissed = (plan: Statement<Plan>, view: LocalView): boolean =>
  view.state.dismissed.includes(plan.id) || isTakenOver(plan, view) || isLeftBehind(plan, view)

/** Returns the local ledgers that this node follows, oldest first. For all other apps it follows the group's ledger. */
export const followedLedgers = (view: LocalView): LocalLedger[] =>
  view.state.ledgers.filter(
    ({ plan }) =>
      !isDismissed(plan!, view) &&
      (view.group !== undefined || laterPlans(plan!, view).every(({ coordination }) => coordination === 'local')),
  )

/** Returns the name of the app whose local ledger governs `layer`, or undefined if the group's ledger governs it. */
export function localKeyOf(view: LocalView, layer: string): string | undefined {
  const apps = followedLedgers(view).map(({ plan }) => plan!.body.layer)
  if (apps.includes(layer)) return layer
  // This layer has no local ledger, so try to use another app's. A device that never reaches its group's voters still
  // needs a ledger to grant it permits to reinstall the layer.
  const isFree = (plan: Statement<Plan>): boolean =>
    plan.body.layer !== layer || (plan.body.coordination === 'local' && !isDismissed(plan, view))
  return view.group === undefined && view.plans.every(isFree) ? apps.at(-1) : undefined
}

const isWithdrawn = (phase: RolloutPhase | undefined): boolean => isUndone(phase) || phase === 'aborted'

/**
 * Returns the new `dismissed` list (local plans that the group withdrew or superseded), or undefined if there is
 * nothing to add. An aborted or undone plan that has already started on this node is left out: the abort or undo is
 * applied to the local ledger instead.
 */
export function plansToDismiss(view: LocalView): Digest[] | undefined {
  const { state, group, plans } = view
  const begun = state.ledgers.map(({ plan }) => plan!)
  const others = plans.filter(plan => isLocalFor(plan, view) && !begun.some(({ id }) => id === plan.id))
  const ids = [
    ...begun.filter(plan => isDismissed(plan, view)),
    ...others.filter(plan => isDismissed(plan, view) || isWithdrawn(phaseIn(group, plan))),
  ].map(({ id }) => id)
  return ids.every(id => state.dismissed.includes(id)) ? undefined : ids
}

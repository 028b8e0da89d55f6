import type { Digest, NodeId, Plan, RolloutPhase, Statement } from '../../../protocol/index.ts'
import { appState, phaseOfPlan } from '../read.ts'
import type { LedgerValue } from '../value.ts'
import type { LocalLedger } from './ledger.ts'
import type { LocalState } from './state.ts'

// Decides for each app whether a node follows its local ledger or the group's.

export interface LocalView {
  readonly node: NodeId
  readonly state: LocalState
  /** The last known value of the group's ledger. */
  readonly group: LedgerValue | undefined
  /** The group's plans known to this node, newest first. */
  readonly plans: readonly Statement<Plan>[]
}

export const isLocalFor = (node: NodeId, { body }: Statement<Plan>): boolean =>
  body.coordination === 'local' && body.roster.includes(node)

/**
 * A plan's phase in the group's ledger; undefined if the ledger has not reached its generation. A plan that the ledger
 * skipped or has forgotten counts as aborted.
 */
export function phaseIn(group: LedgerValue | undefined, { id, body }: Statement<Plan>): RolloutPhase | undefined {
  if (group === undefined || group.generation < body.generation) return undefined
  return phaseOfPlan(group, id) ?? 'aborted'
}

const isUndone = (phase: RolloutPhase | undefined): boolean => phase === 'reversing' || phase === 'rolled-back'

/** The later plans for the same app that name this node and are not known to be undone, newest first. */
export const laterPlans = (
  { body: { generation, layer } }: Statement<Plan>,
  { node, group, plans }: LocalView,
): Plan[] =>
  plans
    .filter(({ body }) => body.generation > generation && body.layer === layer && body.roster.includes(node))
    .filter(plan => !isUndone(phaseIn(group, plan)))
    .map(({ body }) => body)

/** Whether the group's ledger has taken the app over: it has stopped it, forgotten it, or gone on with permits. */
function isTakenOver({ body }: Statement<Plan>, { group, plans }: LocalView): boolean {
  if (group === undefined || group.generation < body.generation) return false
  const { history, stopped, target, isRemoved } = appState(group, body.layer)
  if (history.length === 0) return isRemoved || target !== null
  return history
    .filter(({ generation }) => generation >= body.generation)
    .some(past => stopped || plans.find(({ id }) => id === past.plan)?.body.coordination === 'group')
}

export const isDismissed = (plan: Statement<Plan>, view: LocalView): boolean =>
  view.state.dismissed.includes(plan.id) || isTakenOver(plan, view)

/** The local ledgers that this node follows, oldest first. Its other apps follow the group's. */
export const followedLedgers = (view: LocalView): LocalLedger[] =>
  view.state.ledgers.filter(
    ({ plan }) =>
      !isDismissed(plan!, view) &&
      (view.group !== undefined || laterPlans(plan!, view).every(({ coordination }) => coordination === 'local')),
  )

/** The app whose local ledger a layer follows. Undefined if it follows the group's. */
export function localKeyOf(view: LocalView, layer: string): string | undefined {
  const apps = followedLedgers(view).map(({ plan }) => plan!.body.layer)
  if (apps.includes(layer)) return layer
  // A device that never reaches its group still needs permits to reinstall its other layers.
  const isFree = (plan: Statement<Plan>): boolean =>
    plan.body.layer !== layer || (plan.body.coordination === 'local' && !isDismissed(plan, view))
  return view.group === undefined && view.plans.every(isFree) ? apps.at(-1) : undefined
}

const isWithdrawn = (phase: RolloutPhase | undefined): boolean => isUndone(phase) || phase === 'aborted'

/** What to store as `dismissed`, unless that lists them all. A withdrawn plan that has begun is ended by an order. */
export function plansToDismiss(view: LocalView): Digest[] | undefined {
  const { node, state, group, plans } = view
  const begun = state.ledgers.map(({ plan }) => plan!)
  const others = plans.filter(plan => isLocalFor(node, plan) && !begun.some(({ id }) => id === plan.id))
  const ids = [
    ...begun.filter(plan => isDismissed(plan, view)),
    ...others.filter(plan => isDismissed(plan, view) || isWithdrawn(phaseIn(group, plan))),
  ].map(({ id }) => id)
  return ids.every(id => state.dismissed.includes(id)) ? undefined : ids
}

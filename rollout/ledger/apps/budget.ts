import type { Plan } from '../../../protocol/index.ts'
import { type BudgetRequest, budgetOutsideRollout, overBudget } from '../rules/budget.ts'
import { activePhase, isForward } from '../rules/stages.ts'
import { coversHost, listsApp } from '../state/state.ts'
import type { App, AppState, Budget, Permit, Refusal } from '../state/value.ts'

export const budgetAfter = (plan: Plan): Budget => ({
  hosts: budgetOutsideRollout(plan),
  perZone: plan.zones?.cap ?? null,
})

/** Whether a permit or an unavailable member counts against an app's limit on hosts that may be down at once. */
export function disrupts(
  state: App,
  { node, app, apps, moreApps, kind }: Pick<Permit, 'node'> & Partial<Permit>,
): boolean {
  const { layer, assignment, incoming } = state
  if (app === layer || !coversHost({ app, apps })) return app === layer
  // If the rollout is moving a replica to this host, a drain or system update there counts against the app's budget,
  // since either can outlast the rollout. A failure of the host does not count. Failover cannot move that replica to
  // another host yet, so counting the failure would block the rollout.
  const isIncoming =
    (kind === 'drain' || app !== undefined) && isForward(activePhase(state)) && incoming?.includes(node) !== false
  return (
    apps === undefined || (listsApp({ apps, moreApps }, layer) && (assignment?.includes(node) !== false || isIncoming))
  )
}

/** Like `overBudget`, but counts only the permits and unavailable members that affect this app. */
export function overAppBudget(
  state: AppState,
  plan: Plan | undefined,
  request: BudgetRequest,
  hosts: number,
): Refusal | undefined {
  const permits = state.permits.filter(permit => disrupts(state, permit))
  const unavailable = request.unavailable.filter(member => disrupts(state, member))
  const { fenced, overflow } = state
  return overBudget({ permits, fenced, overflow }, plan, { ...request, unavailable }, hosts, state.budget.perZone)
}

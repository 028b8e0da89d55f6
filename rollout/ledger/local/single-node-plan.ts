import type { NodeId, Plan, Statement } from '../../../protocol/index.ts'

/**
 * A hundred years. A rollout that a host runs alone must never pause for lack of progress, because there might be no
 * operator to resume it.
 */
const NEVER_MS = 100 * 365 * 86_400_000

/**
 * Narrows a plan with `coordination: local` to a group of one node. The result keeps the full plan's digest,
 * signatures, windows, health settings, barriers, expiry and rollback image.
 */
export function singleNodePlan(plan: Statement<Plan>, node: NodeId): Statement<Plan> {
  const { select: _, ...rosterOnly } = plan.body
  const body: Plan = {
    ...rosterOnly,
    coordination: 'group',
    strategy: 'rolling',
    roster: [node],
    maxUnavailable: 1,
    maxFailed: 1,
    progressDeadline: NEVER_MS,
  }
  return { ...plan, body }
}

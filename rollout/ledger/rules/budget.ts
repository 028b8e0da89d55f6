import type { NodeId, Plan } from '../../../protocol/index.ts'
import { rosterIndex } from '../state/roster.ts'
import type { Refusal, Register, UnavailableMember } from '../state/value.ts'
import { isWrittenOff } from './exclusions.ts'

export interface BudgetRequest {
  readonly node: NodeId
  readonly zone: string
  readonly unavailable: readonly UnavailableMember[]
}

/**
 * Refuses a permit if too many hosts would be down, in total (`budget`) or in one zone (`perZone`). A host counts as
 * down if it holds a permit from any rollout or the requester sees it as not serving, even if it is not in the plan.
 * Hosts that were written off do not count.
 */
export function overBudget(
  value: Pick<Register, 'permits' | 'fenced' | 'overflow'>,
  plan: Plan | undefined,
  { node, zone: at, unavailable }: BudgetRequest,
  budget: number,
  perZone: number | null = plan?.zones?.cap ?? null,
): Refusal | undefined {
  if (value.permits.length + unavailable.length < Math.min(budget, perZone ?? budget)) return undefined
  const down = new Set<NodeId>([node, ...value.permits.map(permit => permit.node)])
  const zoneNow = new Map<NodeId, string>(value.permits.map(permit => [permit.node, permit.zone]))
  for (const other of unavailable) {
    if (isWrittenOff(value, other.node)) continue
    down.add(other.node)
    zoneNow.set(other.node, other.zone)
  }
  if (down.size > budget) {
    return {
      refused: 'budget',
      reason: `disruption budget exhausted: ${down.size - 1} of the group's members unavailable, budget is ${budget}`,
    }
  }
  if (perZone === null) return undefined
  const zone = zoneIn(plan, node) ?? at
  let beside = 0
  for (const other of down) {
    // For a node outside the plan, use the zone recorded in its permit or reported by the requester.
    const where = zoneIn(plan, other) ?? zoneNow.get(other)
    if (other !== node && where === zone) beside += 1
  }
  if (beside < perZone) return undefined
  return {
    refused: 'zone',
    reason: `zone limit reached: ${beside} unavailable in zone ${zone}, and the plan allows ${perZone} per zone`,
  }
}

/**
 * Returns the budget between rollouts: the last plan's `maxUnavailable`, or 1 if there is no plan. It is also 1 after
 * an `at-once` plan, whose budget applies only to its own rollout, and after a `surge` plan, whose budget counts extra
 * hosts instead of unavailable ones.
 */
export const budgetOutsideRollout = (plan: Plan | undefined): number =>
  plan === undefined || plan.strategy === 'at-once' || plan.strategy === 'surge' ? 1 : plan.maxUnavailable

/** A node's zone according to the plan, if it records one. */
export function zoneIn(plan: Plan | undefined, node: NodeId): string | undefined {
  return plan?.zones?.names[plan.zones.of[rosterIndex(plan, node)] ?? -1]
}

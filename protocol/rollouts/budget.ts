import type { Policy } from '../statements/policy.ts'

/**
 * Converts a count, or a percentage of the total `of`, to a whole number, rounding down. The result is at least 1, so
 * that a rollout can make progress.
 */
export function amountOf(amount: number | string, of: number): number {
  return Math.max(1, typeof amount === 'number' ? amount : Math.floor((Number.parseInt(amount, 10) * of) / 100))
}

/** Whether each host of the group needs an operator's consent before it is replaced. */
export const isProtected = (policy: Policy, group: string): boolean =>
  (policy.groups[group] ?? policy.groups['*'])?.protected === true

/**
 * Returns the policy's disruption budget for a group of `size` members, or undefined if the policy lets each plan set
 * its own.
 */
export function budgetOf(policy: Policy, group: string, size: number): number | undefined {
  const budget = (policy.groups[group] ?? policy.groups['*'])?.maxUnavailable
  return budget === undefined ? undefined : amountOf(budget, size)
}

/** How long a host may be down before the voters reclaim its permits, in milliseconds. Undefined means never. */
export const reclaimAfterOf = (policy: Policy, group: string): number | undefined =>
  (policy.groups[group] ?? policy.groups['*'])?.reclaimAfter

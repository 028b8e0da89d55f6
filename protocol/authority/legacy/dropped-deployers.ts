import { isDeepStrictEqual } from 'node:util'
import type { Policy } from '../../statements/policy.ts'

/**
 * Whether `next` may have lost its deployers by accident, because fleetctl 0.1 does not know the field. fleetctl 0.2
 * also omits the field when it removes the last deployer. But 0.1 signs a policy only if a field that it knows has
 * changed, so a policy without such a change is a deliberate removal.
 */
export function mayHaveDroppedDeployers(current: Policy, next: Policy): boolean {
  if ((current.deployers ?? []).length === 0 || next.deployers !== undefined) return false
  return next.signedOrders === undefined && !isDeepStrictEqual(seenByFirstRelease(current), seenByFirstRelease(next))
}

const seenByFirstRelease = ({ operators, threshold, publishers, pushes = 'members', groups }: Policy): unknown => [
  new Set(operators),
  threshold,
  new Set(publishers),
  pushes,
  new Map(Object.entries(groups).map(([name, group]) => [name, [group.maxUnavailable, group.protected === true]])),
]

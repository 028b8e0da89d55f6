import { isDeepStrictEqual } from 'node:util'
import type { Policy } from '../../statements/policy.ts'

/**
 * Whether `next` may have lost its `deployers` by accident, because it was signed with fleetctl 0.1, which does not
 * know the field. fleetctl 0.2 also omits the field, on purpose, when it removes the last deployer. Since 0.1 signs a
 * policy only if a field that it knows has changed, the removal is deliberate if no such field has changed.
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

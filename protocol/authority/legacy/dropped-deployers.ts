import { isDeepStrictEqual } from 'node:util'
import type { Policy } from '../../statements/policy.ts'

/**
 * Whether `next` may have lost its `deployers` by accident. fleetctl 0.1 drops the field because it does not know it,
 * whereas fleetctl 0.2 omits it on purpose when removing the last deployer. fleetctl 0.1 signs a policy only to change
 * a field that it knows, so the removal must be deliberate if all those fields are unchanged.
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

import { isDeepStrictEqual } from 'node:util'
import type { Policy } from '../../statements/policy.ts'

/**
 * Whether `next` may lack the deployers only because fleetctl 0.1 wrote it, which does not know them. 0.2 leaves the
 * field out too when it removes the last one, but 0.1 signs no policy in which it sees no change.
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

import { CERTIFICATE, type NodeId, open } from '../../../protocol/index.ts'
import type { NodeContext } from '../../cluster/node-context.ts'

/**
 * fleetd 0.1 passes an order on without its signature. A node says itself which release it runs. Its certificate is fixed
 * when it joins, and shows whether that can be so.
 */
export function mayOmitSignature(
  { trust, directory }: Pick<NodeContext, 'trust' | 'directory'>,
  node: NodeId,
): boolean {
  const { fleet, policy } = trust.demand()
  const member = directory.find(node)
  if (policy.signedOrders === true || member === undefined || member.features.includes('signed-orders')) return false
  return open(CERTIFICATE, fleet, member.certificate).body.signsOrders !== true
}

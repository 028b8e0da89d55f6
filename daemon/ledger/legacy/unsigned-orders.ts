import { CERTIFICATE, capabilitiesOf, type NodeId, open } from '../../../protocol/index.ts'
import type { NodeContext } from '../../cluster/node-context.ts'

/**
 * Whether a node may forward an operator's order without the signature, as fleetd 0.1 does. A newer node could falsely
 * report an old version, so this also checks the node's certificate, which is fixed when the node joins.
 */
export function mayOmitSignature(
  { trust, directory }: Pick<NodeContext, 'trust' | 'directory'>,
  node: NodeId,
): boolean {
  const { fleet, policy } = trust.demand()
  const member = directory.find(node)
  if (policy.signedOrders === true || member === undefined || capabilitiesOf(member).forwardsSignedOrders) return false
  return open(CERTIFICATE, fleet, member.certificate).body.signsOrders !== true
}

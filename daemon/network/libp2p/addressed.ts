import type { Address, NodeId } from '../../../protocol/index.ts'
import type { Network } from '../network.ts'

/** Wraps a network so that requests and channels need only a node id; `addressesOf` supplies the addresses. */
export function withAddressLookup(network: Network, addressesOf: (node: NodeId) => readonly Address[]): Network {
  return {
    ...network,
    request: (node, service, body, given) =>
      network.request(node, service, body, { addresses: addressesOf(node), ...given }),
    openChannel: (node, service, given) =>
      network.openChannel(node, service, { addresses: addressesOf(node), ...given }),
  }
}

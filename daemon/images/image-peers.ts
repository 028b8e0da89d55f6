import { type Digest, isReachable, type NodeId } from '../../protocol/index.ts'
import type { NodeContext } from '../cluster/node-context.ts'

/** What image transfer needs to know about other members. */
export interface TransferPeers {
  /** The reachable members that advertise the image or hold a replica of it. */
  providers(image: Digest): NodeId[]
  /** Whether the peer has the whole image. */
  isSeed(peer: NodeId, image: Digest): boolean
  /** Whether the peer is in this node's zone. An unknown peer is assumed to be. */
  isNear(peer: NodeId): boolean
  knowsPatches(peer: NodeId): boolean
  groupSize(): number
}

export const imagePeersOf = (
  { network, directory, labels }: NodeContext,
  replicaHolders: (image: Digest) => readonly NodeId[],
): TransferPeers => ({
  providers(image) {
    const holders = replicaHolders(image)
    return directory
      .all()
      .filter(member => member.id !== network.self && isReachable(member))
      .filter(member => member.images.includes(image) || holders.includes(member.id))
      .map(member => member.id)
  },
  isSeed: (peer, image) => directory.find(peer)?.whole.includes(image) === true,
  isNear: peer => (directory.find(peer)?.zone ?? labels().zone) === labels().zone,
  knowsPatches: peer => directory.find(peer)?.features.includes('releases') === true,
  groupSize: () => directory.all().filter(({ group }) => group === labels().group).length,
})

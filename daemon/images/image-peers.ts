import type { MemberSnapshot } from '../../membership/index.ts'
import { capabilitiesOf, type Digest, isReachable, type NodeId } from '../../protocol/index.ts'
import type { NodeContext } from '../cluster/node-context.ts'
import { needsRelay } from '../network/index.ts'
import { type Distance, distanceBetween } from './distance.ts'
import type { ImageHints } from './hints.ts'
import type { ImageProviders } from './types.ts'

export const imagePeersOf = (
  { network, directory, metered, labels }: NodeContext,
  replicaHolders: (image: Digest) => readonly NodeId[],
  hints: Pick<ImageHints, 'holders'>,
): ImageProviders => ({
  providers(image) {
    const holders = [...replicaHolders(image), ...hints.holders(image)]
    directory.members()?.refresh()
    const offering = directory
      .all()
      .filter(member => member.id !== network.self && isReachable(member))
      .filter(member => member.images.includes(image) || holders.includes(member.id))
    // Download from a metered host only over a LAN, or if no other host has the whole image.
    const isFree = ({ id, metered: pays }: MemberSnapshot): boolean =>
      !pays || (network.links().includes(id) && !metered.isMeteredLink(id))
    const free = offering.filter(isFree)
    const hasWhole = free.some(({ id, whole }) => whole.includes(image) || holders.includes(id))
    return (hasWhole ? free : offering).map(({ id }) => id)
  },
  isSeed: (peer, image) => directory.find(peer)?.whole.includes(image) === true || hints.holders(image).includes(peer),
  isNear: peer => distanceTo({ network, directory, labels }, peer) === 'near',
  isRemote: peer => distanceTo({ network, directory, labels }, peer) === 'remote',
  knowsPatches: peer => capabilitiesOf(directory.find(peer)).servesPatches,
  groupSize: () => directory.all().filter(({ group }) => group === labels().group).length,
})

function distanceTo(
  { network, directory, labels }: Pick<NodeContext, 'network' | 'directory' | 'labels'>,
  peer: NodeId,
): Distance {
  const member = directory.find(peer)
  if (member === undefined) return 'near'
  return distanceBetween(
    { zone: labels().zone, isBehindNat: needsRelay(network.addresses()) },
    { zone: member.zone, isBehindNat: needsRelay(member.addresses) },
    network.routeTo(peer) === 'relayed',
  )
}

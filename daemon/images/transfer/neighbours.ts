import type { Digest, NodeId, Random } from '../../../protocol/index.ts'
import { pause } from '../../base/time-limit.ts'
import type { Network } from '../../network/index.ts'

/** Target rate of new connections to each provider. A handshake costs each end up to 40 ms of CPU. */
const DIALS_PER_SECOND = 2
const POLL_INTERVAL_MS = 500
/**
 * The upper bound of the random time that a node waits for a neighbour to get the image. The wait must end because it
 * is possible that no neighbour ever gets it.
 */
const MAX_WAIT_MS = 30_000
/**
 * The maximum probability, on each poll, of dialling a member that offers the image. The cap is low even with many such
 * members, because a link that is about to come up may make dialling unnecessary.
 */
const MAX_DIAL_CHANCE = 0.25

interface LinkContext {
  readonly network: Pick<Network, 'links'>
  readonly random: Random
}

/** Shuffles peers and puts those already linked first, because a handshake costs more than fetching a small image. */
export function linkedFirst({ network, random }: LinkContext, peers: readonly NodeId[]): NodeId[] {
  const links = new Set(network.links())
  const mixed = random.shuffle(peers)
  return [...mixed.filter(peer => links.has(peer)), ...mixed.filter(peer => !links.has(peer))]
}

/**
 * Staggers the start of downloads when a whole group wants an image that few hosts have. A node with no link to a
 * provider waits for a neighbour to get the image, or dials a provider with a probability that grows with the number of
 * providers. The image thus spreads along existing links, and no host is dialled by the whole group. The wait also ends
 * when `signal` is aborted.
 */
export async function untilNeighbourHas(
  {
    network,
    random,
    providers,
    groupSize,
  }: LinkContext & { readonly providers: (image: Digest) => readonly NodeId[]; readonly groupSize: () => number },
  image: Digest,
  signal: AbortSignal,
): Promise<void> {
  for (let left = random.int(MAX_WAIT_MS); left > 0 && !signal.aborted; left -= POLL_INTERVAL_MS) {
    const links = new Set(network.links())
    const known = providers(image)
    const likely = (DIALS_PER_SECOND * (POLL_INTERVAL_MS / 1_000) * known.length) / groupSize()
    const mayDial = random.float() < Math.min(MAX_DIAL_CHANCE, likely)
    // If no provider is known, return so that the caller can report the problem and retry.
    if (known.length === 0 || mayDial || known.some(peer => links.has(peer))) return
    await pause(POLL_INTERVAL_MS, signal)
  }
}

import type { Digest, NodeId, Random } from '../../../protocol/index.ts'
import { pause } from '../../base/time-limit.ts'
import type { Network } from '../../network/index.ts'

/** How many strangers may call each host that has an image, in a second, together: a handshake takes each end up to 40 ms of its processor. */
const CALLS = 2
const LOOK_EVERY = 500
/** Each waits for a random part of this at most, milliseconds: a neighbour may never want the image. */
const LONGEST = 30_000
/** Nor is one called at once where all have it: a link may be about to come up. Of one look. */
const LIKELIEST = 0.25

interface Around {
  readonly network: Pick<Network, 'links'>
  readonly random: Random
}

/** Those that there is a link to before those that would have to be called, at random otherwise: a handshake costs both ends more than a small image does. */
export function linkedFirst({ network, random }: Around, peers: readonly NodeId[]): NodeId[] {
  const links = new Set(network.links())
  const mixed = random.shuffle(peers)
  return [...mixed.filter(peer => links.has(peer)), ...mixed.filter(peer => !links.has(peer))]
}

/**
 * For an image that a whole group of so many hosts wants at one moment, and that few have. Whoever has no link to one of those waits for a neighbour to get it, until chance
 * has it call: then it spreads along links that are there, and no host is called by the whole group at once. The more have it the sooner the others may call. Ends with `signal` too.
 */
export async function untilNeighbourHas(
  {
    network,
    random,
    providers,
    groupSize,
  }: Around & { readonly providers: (image: Digest) => readonly NodeId[]; readonly groupSize: () => number },
  image: Digest,
  signal: AbortSignal,
): Promise<void> {
  for (let left = random.int(LONGEST); left > 0 && !signal.aborted; left -= LOOK_EVERY) {
    const links = new Set(network.links())
    const known = providers(image)
    const likely = (CALLS * (LOOK_EVERY / 1_000) * known.length) / groupSize()
    const mayCall = random.float() < Math.min(LIKELIEST, likely)
    // Where nobody has it the caller has something to say, and comes again.
    if (known.length === 0 || mayCall || known.some(peer => links.has(peer))) return
    await pause(LOOK_EVERY, signal)
  }
}

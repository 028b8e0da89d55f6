import type { Millis, NodeId, Random } from '../../../protocol/index.ts'
import type { Network } from '../../network/index.ts'
import { linkedFirst } from './neighbours.ts'
import type { LeftAlone } from './peer-backoff.ts'

/** Peers that one download asks at a time. */
export const MAX_PEERS = 20
/** One is enough for so many bytes that are missing: a handshake costs both ends more than a small image does. */
const A_PEER = 1024 * 1024
/** Peers that are connected to at a time while the link may be a slow one: each handshake takes some kilobytes of it, and probes wait behind them. */
const SHY = 2
/** With so many a node's link is full both ways; with four or five some lack takers, and some sources. */
const PLENTY = 8
/** So many of them it picks itself, however many have picked it: takers need have nothing to give. */
const OWN = 3
/** Between two picks at first: who made them at once would know only those that began before it, and call these with everybody else. Milliseconds. */
export const PICK_EVERY = 150
/** After so long it picks one more: a long transfer can afford them, and those that it has may be slow. Milliseconds. */
const ANOTHER = 20_000

/** Looks without a chunk after which those that it has picked are not enough. Fewer pass whenever many busy hosts begin at once. */
const STUCK = 6

/** How a download stands. */
export interface Standing {
  /** Providers that may be asked, whether or not they are already. */
  readonly providers: readonly NodeId[]
  /** Those that download the image from this node. */
  readonly takers: readonly NodeId[]
  readonly open: Pick<ReadonlySet<NodeId>, 'has' | 'size'>
  readonly connecting: ReadonlySet<NodeId>
  /** Bytes. */
  readonly missing: number
  /** Looks in a row at which nothing had come. */
  readonly idle: number
  /** The link may be a slow one. */
  readonly paced: boolean
}

/**
 * Whom a download connects to: a few that it picks, and whoever downloads from it, so that what a node has got can always leave it. Each
 * peer costs a handshake, and news of every chunk; all with all would cost more than the image (docs/decisions/0061).
 */
export function createPartners(init: {
  readonly network: Pick<Network, 'links'>
  readonly random: Random
  readonly alone: LeftAlone
  readonly isNear: (peer: NodeId) => boolean
  /** Whether a peer says that it has all of the image. */
  readonly isSeed: (peer: NodeId) => boolean
}): (now: Millis, standing: Standing) => NodeId[] {
  const { alone } = init
  const picked = new Set<NodeId>()
  let began: Millis | undefined

  return (now, { providers, takers, open, connecting, missing, idle, paced }) => {
    began ??= now
    for (const peer of picked) if (!open.has(peer) && !connecting.has(peer)) picked.delete(peer)
    // One more when nothing has come for one look, for three and for seven, since more connections make busy hosts busier, and from the
    // twelfth on with every look: then those that there are have nothing of what is missing.
    const more = Math.max(Math.floor(Math.log2(1 + idle)), idle - 8)
    const enough = Math.min(MAX_PEERS, Math.ceil(missing / A_PEER) + more)
    const room = Math.min(enough - open.size, paced ? SHY : MAX_PEERS) - connecting.size
    const candidates = [...new Set([...providers, ...takers])].filter(
      peer => !open.has(peer) && !connecting.has(peer) && !alone.isLeft(peer, now),
    )
    if (room <= 0 || candidates.length === 0) return []

    const age = now - began
    const fresh = candidates.filter(peer => !alone.wasLate(peer))
    const calledBack = fresh.filter(peer => takers.includes(peer))
    const unpicked = open.size + connecting.size + calledBack.length - picked.size
    // Gateways are agreed on by those who see each other: across zones it is bytes that are dear, not connections.
    const picks = providers.every(init.isNear)
      ? Math.min(Math.max(OWN, PLENTY - unpicked), 1 + Math.floor(age / PICK_EVERY)) +
        Math.floor(age / ANOTHER) +
        (idle > STUCK ? more : 0)
      : MAX_PEERS
    // Where places are few, a taker may be the very one that has what is missing.
    const others = linkedFirst(
      init,
      enough < PLENTY || idle > STUCK ? fresh : fresh.filter(peer => !takers.includes(peer)),
    )
    // Where the link is the reason, several handshakes at once would each take it from the others.
    const late = [...connecting].some(alone.wasLate) ? [] : init.random.shuffle(candidates.filter(alone.wasLate))
    const retried = [...late.filter(init.isSeed), ...late].slice(0, 1)
    // Neither for a small image nor by a crowd is a seed called in place of a neighbour.
    const wantsSeed = enough >= PLENTY && providers.length <= MAX_PEERS && ![...picked].some(init.isSeed)
    const seed = wantsSeed ? [...others, ...retried].filter(init.isSeed).slice(0, 1) : []
    const own = [...new Set([...seed, ...others, ...retried])].slice(
      0,
      Math.min(room, Math.max(seed.length, picks - picked.size)),
    )
    for (const peer of own) picked.add(peer)
    // Takers leave the places of its own picks free, but where nobody is left to pick.
    const kept = Math.min(Math.max(0, OWN - picked.size), others.filter(peer => !picked.has(peer)).length)
    const places = Math.min(room, enough - kept - open.size - connecting.size) - own.length
    return [...own, ...calledBack.filter(peer => !picked.has(peer)).slice(0, Math.max(0, places))]
  }
}

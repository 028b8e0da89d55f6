import type { Millis, NodeId, Random } from '../../../protocol/index.ts'
import type { Network } from '../../network/index.ts'
import { linkedFirst } from './neighbours.ts'
import type { PeerBackoff } from './peer-backoff.ts'

/** The maximum number of peers that one download uses at a time. */
export const MAX_PEERS = 20
/**
 * A download uses one peer for every this many missing bytes. For less data, the handshake with another peer would cost
 * more than the transfer.
 */
const BYTES_PER_PEER = 1024 * 1024
/**
 * The maximum number of concurrent handshakes on a link that may be slow. Each handshake transfers a few kilobytes,
 * which delays probes.
 */
const SLOW_LINK_DIALS = 2
/**
 * The number of peers needed to saturate a node's upload and download bandwidth. With only four or five, some nodes
 * have too few peers to upload to or download from.
 */
const TARGET_PEERS = 8
/**
 * The minimum number of peers that a node picks itself. It cannot rely on inbound peers, which may have no chunks to
 * offer.
 */
const MIN_OWN_PICKS = 3
/**
 * The delay between picking one peer and the next at the start of a download. If nodes picked all their peers at once,
 * they would all pick the few that happened to start first.
 */
export const PICK_INTERVAL_MS = 150
/**
 * The interval at which a download adds another peer, in case its current peers are slow. Once a transfer has lasted
 * this long, the cost of another connection hardly matters.
 */
const EXTRA_PICK_INTERVAL_MS = 20_000

/** The number of polls without progress after which more peers are added. Shorter stalls are normal on busy hosts. */
const STUCK_AFTER_POLLS = 6

/**
 * Returns how many peers a small download may dial: one at first, and one more after stalling for 2, 8, 18 and 32 s.
 * The number grows slowly because a stall usually means that the seeds or this node are busy, and handshakes from a
 * whole group would make that worse.
 */
const peersWorthDialling = (idlePolls: number): number => 1 + Math.floor(Math.sqrt(Math.max(0, idlePolls) / 4))
/**
 * If a neighbour has the whole image, a download waits this many polls per existing link before it dials new peers. The
 * image is already spreading over those links, so other neighbours may soon have it too.
 */
const IDLE_POLLS_PER_LINK = 3

/** The state of a download, as input to peer selection. */
export interface DownloadState {
  /** Eligible providers, whether or not they are connected. */
  readonly providers: readonly NodeId[]
  /** Peers that download the image from this node. */
  readonly downloaders: readonly NodeId[]
  readonly open: Pick<ReadonlySet<NodeId>, 'has' | 'size'>
  readonly connecting: ReadonlySet<NodeId>
  /** Bytes still missing. */
  readonly missing: number
  /** Consecutive polls without progress. */
  readonly idle: number
  /** Whether the link may be slow. */
  readonly paced: boolean
}

/**
 * Selects the peers to connect to: a few that this node picks, plus those that download from this node, so that its
 * chunks can always spread. Each peer costs a handshake and HAVE messages, so connecting to all of them would cost more
 * than transferring the image.
 */
export function createPeerSelector(init: {
  readonly network: Pick<Network, 'links'>
  readonly random: Random
  readonly backoff: PeerBackoff
  readonly isNear: (peer: NodeId) => boolean
  /** Whether a peer claims to have the complete image. */
  readonly isSeed: (peer: NodeId) => boolean
}): (now: Millis, state: DownloadState) => NodeId[] {
  const { backoff } = init
  const picked = new Set<NodeId>()
  let began: Millis | undefined
  let isSmall: boolean | undefined

  return (now, { providers, downloaders, open, connecting, missing, idle, paced }) => {
    began ??= now
    isSmall ??= missing < TARGET_PEERS * BYTES_PER_PEER
    for (const peer of picked) if (!open.has(peer) && !connecting.has(peer)) picked.delete(peer)
    // Add peers slowly at first (after 1, 3 and 7 idle polls), since new connections add load to busy hosts. From the
    // 12th idle poll on, add one per poll, because the connected peers evidently lack the missing chunks.
    const more = Math.max(Math.floor(Math.log2(1 + idle)), idle - 8)
    const enough = Math.min(MAX_PEERS, Math.ceil(missing / BYTES_PER_PEER) + more)
    const room = Math.min(enough - open.size, paced ? SLOW_LINK_DIALS : MAX_PEERS) - connecting.size
    const candidates = [...new Set([...providers, ...downloaders])].filter(
      peer => !open.has(peer) && !connecting.has(peer) && !backoff.isBackedOff(peer, now),
    )
    if (room <= 0 || candidates.length === 0) return []

    const age = now - began
    const fresh = candidates.filter(peer => !backoff.wasLate(peer))
    const calledBack = fresh.filter(peer => downloaders.includes(peer))
    const unpicked = open.size + connecting.size + calledBack.length - picked.size
    // If any provider is in another zone, use as many peers as possible. A zone's nodes must see each other to agree on
    // which one downloads from outside, and duplicate cross-zone traffic costs more than extra connections.
    const picks = providers.every(init.isNear)
      ? Math.min(Math.max(MIN_OWN_PICKS, TARGET_PEERS - unpicked), 1 + Math.floor(age / PICK_INTERVAL_MS)) +
        Math.floor(age / EXTRA_PICK_INTERVAL_MS) +
        (idle > STUCK_AFTER_POLLS ? more : 0)
      : MAX_PEERS
    // If the download uses few peers or is stuck, also pick among the peers that download from this node. They may be
    // the only ones with the missing chunks.
    const others = linkedFirst(
      init,
      enough < TARGET_PEERS || idle > STUCK_AFTER_POLLS ? fresh : fresh.filter(peer => !downloaders.includes(peer)),
    )
    // Retry timed-out peers one at a time: on a slow link, concurrent handshakes starve each other.
    const late = [...connecting].some(backoff.wasLate) ? [] : init.random.shuffle(candidates.filter(backoff.wasLate))
    const retried = [...late.filter(init.isSeed), ...late].slice(0, 1)
    // Reserve a connection for a seed only if the download is large or stalled. Do not reserve one if many downloaders
    // compete for each seed.
    const isCrowd = providers.length > MAX_PEERS * Math.max(1, providers.filter(init.isSeed).length)
    const wantsSeed = (enough >= TARGET_PEERS || idle > 1) && !isCrowd && ![...picked].some(init.isSeed)
    const seed = wantsSeed ? [...others, ...retried].filter(init.isSeed).slice(0, 1) : []
    const links = new Set(init.network.links())
    const awaited = providers.filter(peer => open.has(peer) || connecting.has(peer) || backoff.wasLate(peer))
    const tried = awaited.filter(peer => init.isSeed(peer) || !links.has(peer)).length
    const grace = awaited.some(peer => init.isSeed(peer) && links.has(peer)) ? IDLE_POLLS_PER_LINK * links.size : 0
    let dials = isSmall && awaited.some(init.isSeed) ? peersWorthDialling(idle - grace) - tried : MAX_PEERS
    const mayConnect = (peer: NodeId): boolean => links.has(peer) || backoff.wasLate(peer) || dials-- > 0
    const own = [...new Set([...seed, ...others, ...retried])]
      .filter(mayConnect)
      .slice(0, Math.min(room, Math.max(seed.length, picks - picked.size)))
    for (const peer of own) picked.add(peer)
    // Reserve connections for this node's own choice of peers, so that those downloading from it do not take them all.
    // Reserve no more than there are peers left to choose.
    const kept = Math.min(Math.max(0, MIN_OWN_PICKS - picked.size), others.filter(peer => !picked.has(peer)).length)
    const places = Math.min(room, enough - kept - open.size - connecting.size) - own.length
    return [...own, ...calledBack.filter(peer => !picked.has(peer)).slice(0, Math.max(0, places))]
  }
}

import { backoffMs, type Millis, millis, type NodeId } from '../../../protocol/index.ts'

/** The connect timeout doubles after each timeout, to allow for slow links. */
const CONNECT_TIMEOUT_MS = { first: 5_000, last: 40_000 }
/** Backoff for a peer that was disconnected to make room for another. */
const ROTATED_BACKOFF_MS = 60_000
/** Backoff for a peer that stalled. It doubles with each further stall. */
const STALL_BACKOFF_MS = { first: 1_000, last: 600_000 }
/** Backoff for a peer that does not have the image or refuses the connection. */
const UNAVAILABLE_BACKOFF_MS = 2_000

/** After this many consecutive timeouts across all peers, the cause is assumed to be overload, not a dead host. */
const OVERLOAD_TIMEOUTS = 3
const OVERLOAD_PAUSE_MS = { first: CONNECT_TIMEOUT_MS.first, last: 60_000 }

/**
 * Returns how long to pause all dialling after `timeouts` consecutive timeouts, which suggest overload. An abandoned
 * handshake costs both ends as much as a successful one, so dialling again at once would prolong the overload.
 */
export const overloadPauseMs = (timeouts: number): number =>
  timeouts < OVERLOAD_TIMEOUTS ? 0 : backoffMs(OVERLOAD_PAUSE_MS, timeouts - OVERLOAD_TIMEOUTS)

/**
 * Whether a failed connection attempt took long enough to count as a timeout. One step of a dial can time out before
 * the overall connect timeout does.
 */
export const isSlowFailure = (tookMs: number): boolean => tookMs > 0.9 * CONNECT_TIMEOUT_MS.first

/** Backoff and connect timeouts for the providers of one image. */
export interface PeerBackoff {
  isBackedOff(peer: NodeId, now: Millis): boolean
  /** Whether the peer is backed off for what it did, rather than for a timeout. */
  isStalled(peer: NodeId, now: Millis): boolean
  /**
   * Whether the last connection attempt to the peer timed out, or the peer was disconnected to make room for another.
   */
  wasLate(peer: NodeId): boolean
  /** The connect timeout for a peer, in milliseconds. */
  connectTimeout(peer: NodeId): number
  reached(peer: NodeId): void
  late(peer: NodeId, now: Millis): void
  rotatedOut(peer: NodeId, now: Millis): void
  /**
   * Backs off from a peer that stalled or closed the channel with requests pending. The peer may have used up its
   * cross-zone byte budget, and frequent reconnects would add traffic to the link that the budget protects.
   */
  stalled(peer: NodeId, now: Millis): void
  /** Records that the peer lacks the image or is unreachable. Both can be temporary, so the backoff is short. */
  unavailable(peer: NodeId, now: Millis): void
  /** Records that the peer delivered a valid chunk, and resets the peer's backoff. */
  delivered(peer: NodeId): void
}

export function createPeerBackoff(): PeerBackoff {
  const late = new Map<NodeId, { readonly doublings: number; readonly until: Millis }>()
  const stalls = new Map<NodeId, { readonly count: number; readonly until: Millis }>()
  /** The number of timeouts since the last successful connection to any peer. */
  let timeouts = 0
  let pausedUntil = 0
  const doublings = (peer: NodeId): number => Math.max(late.get(peer)?.doublings ?? 0, timeouts - 1)
  const connectTimeout = (peer: NodeId): number => backoffMs(CONNECT_TIMEOUT_MS, doublings(peer))
  return {
    isBackedOff: (peer, now) => Math.max(pausedUntil, late.get(peer)?.until ?? 0, stalls.get(peer)?.until ?? 0) > now,
    isStalled: (peer, now) => (stalls.get(peer)?.until ?? 0) > now,
    wasLate: peer => late.has(peer),
    connectTimeout,
    reached(peer) {
      late.delete(peer)
      timeouts = 0
      pausedUntil = 0
    },
    late(peer, now) {
      late.set(peer, { doublings: doublings(peer) + 1, until: millis(now + connectTimeout(peer)) })
      pausedUntil = now + overloadPauseMs(++timeouts)
    },
    rotatedOut: (peer, now) => void late.set(peer, { doublings: 0, until: millis(now + ROTATED_BACKOFF_MS) }),
    stalled(peer, now) {
      const count = stalls.get(peer)?.count ?? 0
      stalls.set(peer, { count: count + 1, until: millis(now + backoffMs(STALL_BACKOFF_MS, count)) })
    },
    unavailable(peer, now) {
      const { count, until } = stalls.get(peer) ?? { count: 0, until: now }
      stalls.set(peer, { count, until: millis(Math.max(until, now + UNAVAILABLE_BACKOFF_MS)) })
    },
    delivered: peer => void stalls.delete(peer),
  }
}

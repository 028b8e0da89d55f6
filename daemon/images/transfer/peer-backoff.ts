import { type Millis, millis, type NodeId } from '../../../protocol/index.ts'

/** Initial connect timeout. It doubles after each timeout, to allow for slow links. */
const CONNECT_TIMEOUT_MS = 5_000
const MAX_CONNECT_TIMEOUT_MS = 40_000
/** Backoff for a peer that was disconnected to make room for another. */
const ROTATED_BACKOFF_MS = 60_000
/** Initial backoff for a peer that stalled. It doubles with each further stall. */
const STALL_BACKOFF_MS = 1_000
const MAX_STALL_BACKOFF_MS = 600_000
/** Backoff for a peer that does not have the image or refuses the connection. */
const UNAVAILABLE_BACKOFF_MS = 2_000

/** After this many consecutive timeouts across all peers, the cause is assumed to be overload, not a dead host. */
const OVERLOAD_TIMEOUTS = 3
const MAX_OVERLOAD_PAUSE_MS = 60_000

/**
 * Returns how long to pause all dialling after `timeouts` consecutive timeouts, which suggest overload. An abandoned
 * handshake costs both ends as much as a successful one, so dialling again at once would prolong the overload.
 */
export const overloadPauseMs = (timeouts: number): number =>
  timeouts < OVERLOAD_TIMEOUTS
    ? 0
    : Math.min(MAX_OVERLOAD_PAUSE_MS, CONNECT_TIMEOUT_MS * 2 ** (timeouts - OVERLOAD_TIMEOUTS))

/**
 * Whether a failed connection attempt took long enough to count as a timeout. One step of a dial can time out before
 * the overall connect timeout does.
 */
export const isSlowFailure = (tookMs: number): boolean => tookMs > 0.9 * CONNECT_TIMEOUT_MS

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
  const late = new Map<NodeId, { readonly timeoutMs: number; readonly until: Millis }>()
  const stalls = new Map<NodeId, { readonly wait: number; readonly until: Millis }>()
  /** The number of timeouts since the last successful connection to any peer. */
  let timeouts = 0
  let pausedUntil = 0
  const connectTimeout = (peer: NodeId): number =>
    Math.max(
      late.get(peer)?.timeoutMs ?? CONNECT_TIMEOUT_MS,
      Math.min(MAX_CONNECT_TIMEOUT_MS, CONNECT_TIMEOUT_MS * 2 ** Math.max(0, timeouts - 1)),
    )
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
      const timeoutMs = connectTimeout(peer)
      late.set(peer, { timeoutMs: Math.min(MAX_CONNECT_TIMEOUT_MS, 2 * timeoutMs), until: millis(now + timeoutMs) })
      pausedUntil = now + overloadPauseMs(++timeouts)
    },
    rotatedOut: (peer, now) =>
      void late.set(peer, { timeoutMs: CONNECT_TIMEOUT_MS, until: millis(now + ROTATED_BACKOFF_MS) }),
    stalled(peer, now) {
      const wait = Math.min(MAX_STALL_BACKOFF_MS, 2 * (stalls.get(peer)?.wait ?? STALL_BACKOFF_MS / 2))
      stalls.set(peer, { wait, until: millis(now + wait) })
    },
    unavailable(peer, now) {
      const { wait, until } = stalls.get(peer) ?? { wait: STALL_BACKOFF_MS / 2, until: now }
      stalls.set(peer, { wait, until: millis(Math.max(until, now + UNAVAILABLE_BACKOFF_MS)) })
    },
    delivered: peer => void stalls.delete(peer),
  }
}

import { type Millis, millis, type NodeId } from '../../protocol/index.ts'
import type { Availability } from './availability.ts'
import type { ChunkPicker } from './chunk-picker.ts'
import type { Missing } from './missing.ts'
import { MAX_WINDOW_BYTES, type Requests } from './requests.ts'
import type { SwarmInit, SwarmPeer } from './types.ts'

/**
 * Early in a download, twice as many bytes may be requested from a seed at once, to spread the chunks that no other
 * peer has. This boost ends once the missing data fits in this many request windows per peer. Near the end, a long
 * queue at the seed would delay the other downloaders.
 */
const SEED_BOOST_WINDOWS = 8
/**
 * The delay before doubling the request window for a seed. Doubling the window at once would slow other downloaders'
 * handshakes.
 */
const SEED_BOOST_DELAY_MS = 2_000
/**
 * The total size of outstanding requests is limited to twice the recently received bytes, plus this allowance. On a
 * saturated link, requesting more would only make chunks queue behind each other.
 */
const ALLOWANCE_BYTES = 32 * 1024
/** Replaces ALLOWANCE_BYTES once the link has proved fast. */
const FAST_ALLOWANCE_BYTES = 1024 * 1024
/**
 * This many peers get a request even if the limit on outstanding bytes is reached. With only one peer, a slow sender
 * would look the same as a slow link.
 */
const MIN_SOURCES = 3
/** The half-life of the count of recently received bytes. */
const HALF_LIFE_MS = 1_000
/**
 * Whole segments are requested once the count of recently received bytes reaches this value (about 12 Mbit/s), which
 * saves CPU. On a slower link, a segment would take seconds to pass from one peer to the next, and the download would
 * never make up that delay.
 */
const BULK_BYTES = 2 * 1024 * 1024
/**
 * On a fast link, a new download requests whole segments for this long, even if it has received less than BULK_BYTES.
 */
const BULK_TRIAL_MS = 3_000
/** Requests to a peer that has been silent this long no longer count against the total limit. */
const SILENT_MS = 2_000
/**
 * The age at which a request stops counting against the limit on outstanding requests. Chosen as the time to transfer
 * the largest chunk at LIMITS.lowestRate.
 */
const OVERDUE_MS = 30_000
/**
 * The maximum size of one request for consecutive chunks. A peer with a large request window is asked for more only
 * once this much of it is free, because handling a request costs about as much CPU time as handling a chunk.
 */
const BATCH_BYTES = 1024 * 1024
/** How long an idle node waits for another downloader to fetch a chunk before it asks a seed directly. */
const DEFER_MS = 300
/** After waiting DEFER_MS in vain, the node requests chunks for this long without leaving any to other downloaders. */
const EAGER_MS = 1_000
/**
 * One elected downloader (the gateway) fetches each chunk from outside the zone while the others wait. A node stops
 * waiting once no chunk has arrived for this long.
 */
const GATEWAY_TIMEOUT_MS = 5_000
/** In the endgame, a chunk is requested from at most this many peers at once. */
const ENDGAME_COPIES = 2

/** Decides how much to request from each peer. */
export interface RequestScheduler {
  /** Requests chunks until the peers' windows are full. Call it only while chunks are missing. */
  fill(now: Millis): void
  /** Records a valid chunk. Call it before `Requests.answered`. `peer` is undefined if no connected peer sent it. */
  received(now: Millis, peer: SwarmPeer | undefined, index: number): void
  /** Returns when to call `fill` again if no input arrives first. */
  nextAt(now: Millis): number
}

/** One download's view of its chunks and peers. */
export interface SwarmState {
  readonly peers: Map<NodeId, SwarmPeer>
  readonly availability: Availability
  readonly missing: Missing
  readonly requests: Requests
  readonly picker: ChunkPicker
}

export function createRequestScheduler(init: SwarmInit, state: SwarmState): RequestScheduler {
  const { chunks, random, isFast = () => false, isTaken = () => false } = init
  const { peers, missing, picker } = state
  const { holds, complete } = state.availability
  const { asked, request } = state.requests
  let beganAt: Millis | undefined
  let hasBulkRate = false
  let idleSince: Millis | null = null
  let eagerUntil: Millis = millis(0)
  /**
   * When the last chunk arrived, or when the download began. GATEWAY_TIMEOUT_MS later, this node stops waiting for
   * peers in its zone to bring in chunks from other zones, and fetches them itself.
   */
  let lastChunkAt: Millis | null = null
  let recent = { bytes: 0, at: millis(0) }

  const fill = (now: Millis): void => {
    picker.regroup(now)
    beganAt ??= now
    lastChunkAt ??= now
    const trusting = now - lastChunkAt < GATEWAY_TIMEOUT_MS
    if (idleSince !== null && now - idleSince >= DEFER_MS) eagerUntil = millis(now + EAGER_MS)
    const fast = isFast()
    hasBulkRate = fast && (hasBulkRate || recentBytesAt(now) >= BULK_BYTES)
    const inBulk = hasBulkRate || (fast && now - beganAt < BULK_TRIAL_MS)
    const mode = { patient: now >= eagerUntil, trusting, inBulk }
    let busy = false
    let reach = 2 * recentBytesAt(now) + (fast ? FAST_ALLOWANCE_BYTES : ALLOWANCE_BYTES) - bytesInFlight(now)
    let sources = 0
    for (const peer of peers.values()) if (peer.asked.size > 0) sources += 1
    for (const [id, peer] of random.shuffle([...peers])) {
      const early =
        complete(peer) &&
        now - beganAt > SEED_BOOST_DELAY_MS &&
        missing.total - missing.done > SEED_BOOST_WINDOWS * peers.size * peer.window
      const window = early ? Math.min(MAX_WINDOW_BYTES, 2 * peer.window) : peer.window
      const before = peer.askedBytes
      // Wait until the window has room for a whole batch, to reduce the number of requests.
      const hasRoom =
        window <= BATCH_BYTES || window - before >= Math.max(Math.min(BATCH_BYTES, window / 2), window / 4)
      while (hasRoom && peer.askedBytes < window && (reach > 0 || (peer.askedBytes === 0 && sources < MIN_SOURCES))) {
        const run = picker.next(peer, mode, Math.min(window / 2, BATCH_BYTES, reach))
        if (run === undefined) break
        if (peer.askedBytes === 0) sources += 1
        reach -= request(now, id, peer, run)
        if (!mode.patient && peer.askedBytes - before >= BATCH_BYTES / 4) break
      }
      if (peer.asked.size > 0) busy = true
    }
    if (!busy && asked.size === 0) idleSince ??= now
    else idleSince = null
    if (asked.size > 0 && missing.indexes.every(index => asked.has(index) || isTaken(index)))
      endgame(now, trusting, fast)
  }

  const recentBytesAt = (now: Millis): number => recent.bytes * 2 ** ((recent.at - now) / HALF_LIFE_MS)
  /** The requested bytes that are still expected to arrive. */
  const bytesInFlight = (now: Millis): number => {
    let bytes = 0
    for (const peer of peers.values()) {
      const [oldest] = peer.asked.values()
      if (oldest !== undefined && now - peer.heardAt < SILENT_MS && now - oldest.at < OVERDUE_MS)
        bytes += peer.askedBytes
    }
    return bytes
  }

  /** Endgame: once every missing chunk is requested, also asks idle peers for the chunks that slow peers still owe. */
  const endgame = (now: Millis, trusting: boolean, fast: boolean): void => {
    // On a slow link, wait longer: the link itself may be the bottleneck, and a duplicate request would only add load.
    const [silence, longest] = fast ? [DEFER_MS, OVERDUE_MS] : [SILENT_MS, MIN_SOURCES * OVERDUE_MS]
    for (const [id, peer] of peers) {
      if (peer.asked.size > 0) continue
      let bytes = 0
      for (const index of missing.indexes) {
        const by = asked.get(index)
        if (by === undefined || by.length >= ENDGAME_COPIES || by.includes(id) || !holds(peer, index)) continue
        if (trusting && picker.hasCloserSource(peer, index)) continue
        const slow = by.some(other => {
          const { heardAt, asked } = peers.get(other)!
          const { at, queue } = asked.get(index)!
          // `other` also counts as slow if it is still sending, but has taken far longer than the idle `peer` would
          // need.
          const late = Math.min(longest, 4 * Math.max(DEFER_MS, queue / peer.rate))
          return now - heardAt > silence || now - at > late
        })
        if (!slow) continue
        bytes += request(now, id, peer, { indexes: [index], firstCopy: false })
        if (bytes >= BATCH_BYTES / 4) break
      }
    }
  }

  return {
    fill,
    received(now, peer, index) {
      lastChunkAt = now
      if (peer === undefined) return
      // If a chunk took longer than HALF_LIFE_MS to arrive, count only part of it as recently received: half, if it
      // took twice that long.
      const share = Math.min(1, HALF_LIFE_MS / Math.max(1, now - (peer.asked.get(index)?.at ?? now)))
      recent = { bytes: recentBytesAt(now) + chunks[index]!.length * share, at: now }
    },
    nextAt: now => (idleSince === null ? Number.POSITIVE_INFINITY : now + DEFER_MS),
  }
}

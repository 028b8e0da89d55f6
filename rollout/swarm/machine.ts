import { type ChunkRef, LIMITS, type Millis, millis, type NodeId, type Random } from '../../protocol/index.ts'
import { createAvailability } from './availability.ts'
import { type ChunkRun, createChunkPicker } from './chunk-picker.ts'
import { createMissing } from './missing.ts'
import type { SwarmPeer } from './peer.ts'

/** The largest request window per peer. It includes chunks waiting for the disk, so it exceeds the write window. */
const MAX_WINDOW_BYTES = 16 * 1024 * 1024
/** The smallest request window, also used until a peer's rate is known. */
const MIN_WINDOW_BYTES = 96 * 1024
/**
 * A seed's window is doubled while more than this many windows per peer are missing, so that its unique chunks spread
 * sooner. Near the end, a long queue at the seed would delay the other downloaders.
 */
const SEED_BOOST_WINDOWS = 8
/** The seed's window is not doubled at the very start, when it would delay other downloaders' handshakes. */
const SEED_BOOST_DELAY_MS = 2_000
/** A peer's window covers one round trip plus this time. More would only queue there while other peers are idle. */
const PIPELINE_MS = 150
/**
 * Total outstanding requests are limited to twice the recently received bytes plus this allowance. On a saturated link,
 * more would only make chunks wait for each other.
 */
const ALLOWANCE_BYTES = 32 * 1024
/** Replaces ALLOWANCE_BYTES once the link has proved fast. */
const FAST_ALLOWANCE_BYTES = 1024 * 1024
/** This many peers get a request regardless of the total limit, to tell a slow sender from a slow link. */
const MIN_SOURCES = 3
/** The half-life of the count of recently received bytes. */
const HALF_LIFE_MS = 1_000
/**
 * Once this many bytes are recent, at about 12 Mbit/s, requests are made in bulk. That saves CPU, but on a slower
 * link a segment takes seconds for each hop, and a downloader never makes up for the time that it waited.
 */
const BULK_BYTES = 2 * 1024 * 1024
/** A download has this long to reach that rate before it turns to smaller requests. */
const BULK_TRIAL_MS = 3_000
/** Requests to a peer that has been silent this long no longer count against the total limit. */
const SILENT_MS = 2_000
/**
 * Requests this old no longer count against the total limit. The largest chunk takes this long at LIMITS.lowestRate.
 */
const OVERDUE_MS = 30_000
/** The longest run, and the smallest request in a large window. A request costs about as much CPU as a chunk. */
const BATCH_BYTES = 1024 * 1024
/** A peer that sends nothing for this long while it has requests is dropped (compare spegel#551). */
const STALL_TIMEOUT_MS = 10_000
/** How long an idle node waits for another downloader to fetch a chunk from the seed before it asks itself. */
const DEFER_MS = 300
/** After DEFER_MS has expired, the node stops deferring to other downloaders for this long. */
const EAGER_MS = 1_000
/** Cross-zone chunks are left to the zone's gateway until nothing has arrived for this long. */
const GATEWAY_TIMEOUT_MS = 5_000
/** Interval of the check for stalled peers. */
const STALL_CHECK_MS = 1_000
/** In the endgame, a chunk is requested from at most this many peers at once. */
const ENDGAME_COPIES = 2

export type SwarmInput =
  | { readonly type: 'wake' }
  /** A channel to a peer has opened; `has` is its bitfield. */
  | { readonly type: 'peer'; readonly peer: NodeId; readonly has: Uint8Array }
  | { readonly type: 'has'; readonly peer: NodeId; readonly indexes: readonly number[] }
  /** The peer has given these to other downloaders. */
  | { readonly type: 'given'; readonly peer: NodeId; readonly indexes: readonly number[] }
  | { readonly type: 'gone'; readonly peer: NodeId }
  /** A chunk was verified and stored (`good`), or failed verification. */
  | { readonly type: 'chunk'; readonly peer: NodeId; readonly index: number; readonly good: boolean }
  /** The peer is not stalled: part of a chunk arrived, or it is waiting for credit. */
  | { readonly type: 'heard'; readonly peer: NodeId }
  /** The peer does not have a chunk that it announced. */
  | { readonly type: 'refused'; readonly peer: NodeId; readonly index: number }

export type SwarmEffect =
  /**
   * `firstCopy`: request only chunks that the peer has sent to no other downloader. It answers `given` for the rest.
   */
  | {
      readonly type: 'request'
      readonly firstCopy: boolean
      readonly peer: NodeId
      readonly indexes: readonly number[]
    }
  | { readonly type: 'cancel'; readonly peer: NodeId; readonly indexes: readonly number[] }
  /** The peer sent invalid data. It is reported, and not used again for this download. */
  | { readonly type: 'ban'; readonly peer: NodeId; readonly reason: string }
  /** The peer has stalled. It may be reconnected later. */
  | { readonly type: 'drop'; readonly peer: NodeId; readonly reason: string }
  | { readonly type: 'wakeAt'; readonly at: Millis }
  | { readonly type: 'done' }

export interface Swarm {
  /** Applies the inputs in order, then plans the next requests once for the whole batch. */
  step(now: Millis, ...inputs: readonly SwarmInput[]): SwarmEffect[]
  /** A peer's outstanding requests. */
  asked(peer: NodeId): { readonly bytes: number; readonly chunks: number }
  /** Whether a request for a chunk is outstanding. */
  isAsked(index: number): boolean
  /** Whether a peer has announced a chunk. */
  holds(peer: NodeId, index: number): boolean
  progress(): { readonly done: number; readonly total: number; readonly missing: number; readonly peers: number }
}

/**
 * The download state machine for one image: how much to request from each peer, and when to drop a peer.
 * chunk-picker.ts decides which chunks.
 */
export function createSwarm(init: {
  self: NodeId
  chunks: readonly ChunkRef[]
  have: (index: number) => boolean
  random: Random
  /** Whether a peer is in this node's zone. Default: true. */
  isNear?: (peer: NodeId) => boolean
  /** Whether this node's link has proved fast. */
  isFast?: () => boolean
  /** Whether the same content is already requested, at another position or by another download of this node. */
  isTaken?: (index: number) => boolean
}): Swarm {
  const { self, chunks, random, isNear = () => true, isFast = () => false, isTaken = () => false } = init
  const peers = new Map<NodeId, SwarmPeer>()
  const banned = new Set<NodeId>()
  const availability = createAvailability(chunks.length)
  const { holds, complete } = availability
  /** The peers that each chunk is requested from. The lists are immutable, and shared by the chunks of a run. */
  const asked = new Map<number, readonly NodeId[]>()
  const missing = createMissing(chunks, init.have, random)
  const picker = createChunkPicker({ self, chunks, peers, asked, isTaken, missing, availability, random })
  let beganAt: Millis | undefined
  let finished = false
  let hasBulkRate = false
  let idleSince: Millis | null = null
  let eagerUntil: Millis = millis(0)
  let checkedAt: Millis | null = null
  /**
   * When a chunk last arrived, or the download began. The zone's gateways are trusted until GATEWAY_TIMEOUT_MS later.
   */
  let lastChunkAt: Millis | null = null
  let recent = { bytes: 0, at: millis(0) }
  let effects: SwarmEffect[] = []

  const forget = (id: NodeId): void => {
    const peer = peers.get(id)
    if (peer === undefined) return
    peers.delete(id)
    availability.leave(peer)
    for (const index of peer.asked.keys()) unask(index, id)
  }
  const unask = (index: number, id: NodeId): void => {
    const of = asked.get(index)
    if (of === undefined || !of.includes(id)) return
    if (of.length === 1) asked.delete(index)
    else
      asked.set(
        index,
        of.filter(other => other !== id),
      )
  }

  const fill = (now: Millis): void => {
    if (finished || missing.indexes.length === 0) return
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
      // Wait until the window has room for a whole batch, to keep requests few.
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

  /** Requests a run and returns its size. Consecutive runs of the same kind for one peer are merged. */
  const request = (now: Millis, id: NodeId, peer: SwarmPeer, { indexes, firstCopy }: ChunkRun): number => {
    if (peer.asked.size === 0) peer.heardAt = now
    const bytes = indexes.reduce((sum, index) => sum + chunks[index]!.length, 0)
    peer.askedBytes += bytes
    // The chunks of a run arrive together, so they share one queue position.
    const asking = { at: now, queue: peer.askedBytes, firstCopy }
    const alone = [id]
    for (const index of indexes) {
      peer.asked.set(index, asking)
      asked.set(index, asked.get(index)?.concat(id) ?? alone)
    }
    const last = effects.at(-1)
    if (last?.type === 'request' && last.peer === id && last.firstCopy === firstCopy)
      effects[effects.length - 1] = { ...last, indexes: last.indexes.concat(indexes) }
    else effects.push({ type: 'request', peer: id, indexes, firstCopy })
    return bytes
  }
  /** Withdraws a request that this peer will not serve. */
  const withdraw = (id: NodeId, peer: SwarmPeer, index: number): void => {
    if (peer.asked.delete(index)) peer.askedBytes -= chunks[index]!.length
    unask(index, id)
  }

  /** Endgame: once every missing chunk is requested, duplicates the requests of slow peers to idle ones. */
  const endgame = (now: Millis, trusting: boolean, fast: boolean): void => {
    // On a slow link, wait longer: the link itself may be the bottleneck, and a duplicate would compete for it.
    const [silence, longest] = fast ? [DEFER_MS, OVERDUE_MS] : [SILENT_MS, MIN_SOURCES * OVERDUE_MS]
    for (const [id, peer] of peers) {
      if (peer.asked.size > 0) continue
      let bytes = 0
      for (const index of missing.indexes) {
        const by = asked.get(index)
        if (by === undefined || by.length >= ENDGAME_COPIES || by.includes(id) || !holds(peer, index)) continue
        if (trusting && !peer.near && picker.isOfZone(index)) continue
        const slow = by.some(other => {
          const { heardAt, asked } = peers.get(other)!
          const { at, queue } = asked.get(index)!
          // A peer also counts as slow if it is sending, but far more slowly than this idle peer would.
          const late = Math.min(longest, 4 * Math.max(DEFER_MS, queue / peer.rate))
          return now - heardAt > silence || now - at > late
        })
        if (!slow) continue
        bytes += request(now, id, peer, { indexes: [index], firstCopy: false })
        if (bytes >= BATCH_BYTES / 4) break
      }
    }
  }

  const arrived = (now: Millis, id: NodeId, index: number, good: boolean): void => {
    const peer = peers.get(id)
    if (index < 0 || index >= chunks.length) return ban(id, `it sent chunk ${index}, which the image does not have`)
    if (peer === undefined) {
      if (!good || !missing.has(index)) return
      lastChunkAt = now
      return settle(index)
    }
    if (good) {
      // A chunk that took longer than the half-life counts only in part as recent.
      const share = Math.min(1, HALF_LIFE_MS / Math.max(1, now - (peer.asked.get(index)?.at ?? now)))
      recent = { bytes: recentBytesAt(now) + chunks[index]!.length * share, at: now }
    }
    answered(peer, index, now)
    unask(index, id)
    peer.heardAt = now
    if (good) lastChunkAt = now
    if (!good) return ban(id, `chunk ${index} that it sent does not match its digest`)
    if (missing.has(index)) settle(index)
  }
  const answered = (peer: SwarmPeer, index: number, now: Millis): void => {
    const asked = peer.asked.get(index)
    if (asked === undefined) return
    peer.asked.delete(index)
    peer.askedBytes -= chunks[index]!.length
    const took = Math.max(1, now - asked.at)
    peer.quickest = Math.min(peer.quickest, took)
    // Little's law: the rate is the queued bytes divided by the time they took.
    peer.rate = asked.queue / took
    const room = peer.rate * (peer.quickest + PIPELINE_MS)
    const window = peer.window + (room - peer.window) / 4
    peer.window = Math.min(MAX_WINDOW_BYTES, Math.max(MIN_WINDOW_BYTES, window))
  }
  const settle = (index: number): void => {
    missing.take(index)
    for (const other of asked.get(index) ?? []) {
      const peer = peers.get(other)
      if (peer?.asked.delete(index) === true) {
        peer.askedBytes -= chunks[index]!.length
        effects.push({ type: 'cancel', peer: other, indexes: [index] })
      }
    }
    asked.delete(index)
    picker.forget(index)
  }
  const ban = (id: NodeId, reason: string): void => {
    if (banned.has(id)) return
    banned.add(id)
    forget(id)
    effects.push({ type: 'ban', peer: id, reason })
  }

  const relist = (peer: SwarmPeer): void => {
    peer.offers = missing.indexes.filter(index => holds(peer, index))
  }

  const handle = (now: Millis, input: SwarmInput): void => {
    switch (input.type) {
      case 'wake':
        checkedAt = now
        for (const [id, peer] of peers) {
          if (peer.asked.size === 0 || now - peer.heardAt < STALL_TIMEOUT_MS) continue
          forget(id)
          effects.push({ type: 'drop', peer: id, reason: `it has sent nothing for ${STALL_TIMEOUT_MS / 1000} s` })
        }
        return
      case 'peer': {
        if (banned.has(input.peer)) return
        forget(input.peer)
        const bitfield = availability.join(input.has, isNear(input.peer))
        peers.set(input.peer, {
          ...bitfield,
          offers: complete(bitfield) ? [] : missing.indexes.filter(index => holds(bitfield, index)),
          asked: new Map(),
          askedBytes: 0,
          window: MIN_WINDOW_BYTES,
          quickest: Number.POSITIVE_INFINITY,
          rate: LIMITS.lowestRate / 1_000,
          heardAt: now,
          newsAt: now,
          broughtAt: now,
        })
        return
      }
      case 'has': {
        const peer = peers.get(input.peer)
        if (peer === undefined) return
        peer.newsAt = now
        for (const index of input.indexes) {
          if (index >= chunks.length || holds(peer, index)) continue
          availability.gained(peer, index)
          if (!missing.has(index)) continue
          peer.broughtAt = now
          peer.offers.push(index)
        }
        // A peer that repeatedly refuses and re-announces a chunk must not grow this list without bound.
        if (peer.offers.length > chunks.length) relist(peer)
        return
      }
      case 'given': {
        const peer = peers.get(input.peer)
        if (peer === undefined) return
        for (const index of input.indexes) picker.given(now, index)
        const declined = [...new Set(input.indexes)].filter(index => peer.asked.get(index)?.firstCopy === true)
        for (const index of declined) withdraw(input.peer, peer, index)
        // Cancel explicitly, so that both ends free the delta hints sent with the request.
        if (declined.length > 0) effects.push({ type: 'cancel', peer: input.peer, indexes: declined })
        return
      }
      case 'gone':
        return forget(input.peer)
      case 'heard': {
        const peer = peers.get(input.peer)
        if (peer !== undefined) peer.heardAt = now
        return
      }
      case 'chunk':
        return arrived(now, input.peer, input.index, input.good)
      case 'refused': {
        const peer = peers.get(input.peer)
        if (peer === undefined) return
        withdraw(input.peer, peer, input.index)
        const wasComplete = complete(peer)
        availability.lost(peer, input.index)
        if (wasComplete && !complete(peer)) relist(peer)
        return
      }
      default:
        return input satisfies never
    }
  }

  return {
    step(now, ...inputs) {
      effects = []
      let changed = false
      for (const input of inputs) {
        handle(now, input)
        changed ||= input.type !== 'heard'
      }
      if (!changed) return effects
      if (!finished && missing.indexes.length === 0) {
        finished = true
        effects.push({ type: 'done' })
      }
      fill(now)
      checkedAt ??= now
      if (!finished) {
        const nextCheck = Math.max(now + 1, checkedAt + STALL_CHECK_MS)
        effects.push({
          type: 'wakeAt',
          at: millis(idleSince === null ? nextCheck : Math.min(nextCheck, now + DEFER_MS)),
        })
      }
      return effects
    },
    asked(id) {
      const peer = peers.get(id)
      return { bytes: peer?.askedBytes ?? 0, chunks: peer?.asked.size ?? 0 }
    },
    isAsked: index => asked.has(index),
    holds(id, index) {
      const peer = peers.get(id)
      return peer !== undefined && holds(peer, index)
    },
    progress: () => ({
      done: missing.done,
      total: missing.total,
      missing: missing.indexes.length,
      peers: peers.size,
    }),
  }
}

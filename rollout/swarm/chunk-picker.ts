import type { ChunkRef, Millis, NodeId, Random } from '../../protocol/index.ts'
import type { Availability } from './availability.ts'
import type { Missing } from './missing.ts'
import { createOwners } from './owners.ts'
import { segmentsOf } from './segments.ts'
import type { SwarmPeer } from './types.ts'

/** How many missing chunks are examined per pick. A random sample gives as good a pick as a full scan. */
const SAMPLE_SIZE = 512
/** A downloader that gains no chunk for this long is not relied on to fetch chunks for others. */
const IDLE_MS = 3_000
/**
 * Once at most this many bytes are missing, downloaders take turns requesting each chunk (see `isTurn`). While more is
 * missing, they rarely pick the same chunk, so they need no turns.
 */
const ENDING_BYTES = 2 * 1024 * 1024

/** The priority of requesting a chunk now, best first. Within a rank, the rarest chunk wins. */
const RANK = {
  /**
   * This node was elected to fetch this range of chunks first, and no downloader is known to have the chunk or to be
   * fetching it.
   */
  ownFirstCopy: 0,
  firstCopy: 1,
  timely: 2,
  /**
   * Another downloader should fetch the chunk first. In case that downloader is slow, this node may still request the
   * chunk, but only from an idle peer.
   */
  untimely: 3,
  never: 4,
} as const

export interface PickMode {
  /** Whether to wait for chunks that another downloader is meant to fetch first. If false, they are requested too. */
  readonly patient: boolean
  /**
   * Whether to wait for this zone's elected gateway to fetch chunks from other zones, instead of fetching them
   * directly.
   */
  readonly trusting: boolean
  /** Whether the link is fast enough to request whole segments. */
  readonly inBulk: boolean
}

/** Consecutive chunks of the image. */
export interface ChunkRun {
  readonly indexes: readonly number[]
  /** Whether the peer should send only the chunks that it has not yet sent to any other downloader. */
  readonly firstCopy: boolean
}

/**
 * Picks the chunks to request from a peer: rarest first, with ties broken randomly, as in BitTorrent (Legout et al.,
 * IMC 2006). A seed is first asked for chunks that it has not sent yet, so that it sends every chunk once before
 * repeating any (super-seeding, BEP 16). To avoid duplicate requests, a rendezvous hash makes one downloader the owner
 * of each segment.
 *
 * A chunk that is available in this zone is not requested from another zone. For any other chunk, the same hash elects
 * one of the zone's downloaders (the gateway) to fetch it while the rest wait, so each chunk enters the zone only once.
 * Likewise, a host behind NAT prefers to get a chunk from a public host that has it or is fetching it, which spares the
 * uplinks of other sites behind NAT.
 */
export interface ChunkPicker {
  /**
   * Recomputes the active downloaders. They share out which of them fetches each segment first, and which brings it in
   * from another zone.
   */
  regroup(now: Millis): void
  /**
   * Picks the best chunk and adds equally good adjacent chunks, up to `most` bytes. With `mode.inBulk`, picks one or
   * more whole segments. Returns undefined if there is nothing to request from this peer.
   */
  next(peer: SwarmPeer, mode: PickMode, most: number): ChunkRun | undefined
  /** Whether a peer that is closer to this node than `peer` has the chunk, or is expected to fetch it. */
  hasCloserSource(peer: SwarmPeer, index: number): boolean
  /** Records that a peer has sent this chunk to another downloader. */
  given(now: Millis, index: number): void
  /** Drops the state for a chunk that has arrived. */
  forget(index: number): void
}

export function createChunkPicker(init: {
  readonly self: NodeId
  readonly chunks: readonly ChunkRef[]
  readonly peers: ReadonlyMap<NodeId, SwarmPeer>
  readonly asked: ReadonlyMap<number, unknown>
  readonly isTaken: (index: number) => boolean
  readonly missing: Missing
  readonly availability: Availability
  readonly random: Random
  readonly inOrder: boolean
}): ChunkPicker {
  const { self, chunks, peers, asked, missing, availability, random } = init
  const { holds, complete } = availability
  /**
   * For each chunk that was sent to another downloader, the deadline for that downloader to offer the chunk. The wait
   * is limited because the downloader may be gone. 0 for all other chunks.
   */
  const awaited = new Float64Array(chunks.length)
  let time = 0
  let isEnding = false
  /**
   * Whether to fetch chunks in order. Turned off when another downloader appears, since two nodes that fetch in the
   * same order have nothing to exchange.
   */
  let inOrder = init.inOrder
  let firstMissing = 0
  /** The peers outside this zone that are reached without a relay. */
  let publicPeers: SwarmPeer[] = []
  const segments = segmentsOf(chunks)
  /** A segment is identified by the digest of its first chunk. */
  const named = chunks.map((_, index) => chunks[segments.firsts[index]!]!)
  const owners = createOwners(self, named)
  const gateways = createOwners(self, named)

  const isOfZone = (index: number): boolean => availability.near[index]! > 0 || gateways.isOther(index)
  const isOfPublicPeer = (index: number): boolean =>
    publicPeers.some(peer => time - peer.newsAt < IDLE_MS || holds(peer, index))
  const hasCloserSource = (peer: SwarmPeer, index: number): boolean =>
    !peer.near && (isOfZone(index) || (peer.remote && isOfPublicPeer(index)))

  /**
   * Whether it is this node's turn to request a chunk. Each holder serves one downloader at a time, so the number of
   * holders doubles each round, which is optimal (Mundinger, Weber and Weiss, 2008). Without turns, all downloaders
   * would queue at the first holder while their own uplinks sat idle.
   */
  const isTurn = (index: number): boolean =>
    owners.isAmongFirst(index, availability.among[index]!, id => {
      const peer = peers.get(id)
      return peer !== undefined && !holds(peer, index)
    })

  /** Whether a downloader that has the chunk has room for another request. */
  const hasFreeHolder = (index: number): boolean => {
    if (availability.among[index] === 0) return false
    for (const peer of peers.values()) {
      // Skip seeds, peers behind a different NAT, and peers in other zones if this zone already has the chunk.
      if (complete(peer) || peer.remote || (!peer.near && availability.near[index]! > 0)) continue
      if (peer.askedBytes < peer.window && holds(peer, index)) return true
    }
    return false
  }

  const rankOf = (peer: SwarmPeer, index: number, { patient, trusting }: PickMode): number => {
    if (asked.has(index) || !holds(peer, index) || (trusting && hasCloserSource(peer, index))) return RANK.never
    if (init.isTaken(index)) return RANK.never
    if (!patient) return RANK.timely
    const idle = peer.askedBytes === 0
    if (!complete(peer)) return !isEnding || isTurn(index) ? RANK.timely : idle ? RANK.untimely : RANK.never
    // Save the seed's uplink for chunks that no downloader has.
    if (availability.among[index] === 0) {
      if (awaited[index] === 0) return owners.isOther(index) ? RANK.firstCopy : RANK.ownFirstCopy
      if (time > awaited[index]! || !owners.isOther(index)) return RANK.timely
    }
    return idle && !hasFreeHolder(index) ? RANK.untimely : RANK.never
  }

  const firstOf = (peer: SwarmPeer, mode: PickMode): { index: number; rank: number } | undefined => {
    while (firstMissing < chunks.length && !missing.has(firstMissing)) firstMissing += 1
    for (let index = firstMissing; index < Math.min(chunks.length, firstMissing + SAMPLE_SIZE); index++) {
      const rank = missing.has(index) ? rankOf(peer, index, mode) : RANK.never
      if (rank <= RANK.timely) return { index, rank }
    }
    return undefined
  }

  const bestOf = (peer: SwarmPeer, mode: PickMode): { index: number; rank: number } | undefined => {
    const whole = complete(peer)
    const candidates = whole ? missing.indexes : peer.offers
    const top = whole && mode.patient ? RANK.ownFirstCopy : RANK.timely
    let best: { index: number; rank: number; holders: number } | undefined
    let at = candidates.length === 0 ? 0 : random.int(candidates.length)
    for (let examined = 0; examined < SAMPLE_SIZE && examined < candidates.length;) {
      if (at >= candidates.length) at = 0
      const index = candidates[at]!
      if (!whole && !missing.has(index)) {
        peer.offers[at] = peer.offers.at(-1)!
        peer.offers.pop()
        continue
      }
      examined += 1
      at += 1
      const holders = availability.all[index]!
      if (best?.rank === top && holders >= best.holders) continue
      const rank = rankOf(peer, index, mode)
      if (rank === RANK.never || (best !== undefined && (rank - best.rank || holders - best.holders) >= 0)) continue
      best = { index, rank, holders }
      // Stop searching: no other downloader has this chunk, so no chunk can be rarer.
      if (rank === top && availability.among[index] === (whole ? 0 : 1)) break
    }
    return best
  }

  return {
    regroup(now) {
      time = now
      isEnding = missing.total - missing.done <= ENDING_BYTES
      const active: NodeId[] = []
      const bringing: NodeId[] = []
      publicPeers = []
      peers.forEach((peer, id) => {
        if (!peer.near && !peer.remote) publicPeers.push(peer)
        if (complete(peer)) return
        inOrder = false
        if (now - peer.newsAt < IDLE_MS) active.push(id)
        // A gateway is a peer elected to fetch chunks from other zones for this zone. Elect only peers that recently
        // gained a chunk that this node lacked, since the others are evidently not fetching from outside.
        if (peer.near && now - peer.broughtAt < IDLE_MS) bringing.push(id)
      })
      owners.regroup(active)
      gateways.regroup(bringing)
    },
    next(peer, mode, most) {
      const best = (inOrder ? firstOf(peer, mode) : undefined) ?? bestOf(peer, mode)
      if (best === undefined) return undefined
      let first = best.index
      let last = best.index
      let bytes = chunks[best.index]!.length
      // Near the end of a download, fewer segments remain than there are peers, so stop requesting whole segments.
      const inSegments = mode.inBulk && !isEnding
      const fits = (index: number, beside: number): boolean => {
        if (chunks[index] === undefined || !missing.has(index)) return false
        if (rankOf(peer, index, mode) > Math.max(best.rank, RANK.firstCopy)) return false
        if (inSegments && segments.firsts[index] === segments.firsts[beside]) return true
        return (
          best.rank !== RANK.untimely &&
          bytes + Math.max(chunks[index].length, inSegments ? segments.longest : 0) <= most
        )
      }
      while (fits(last + 1, last)) bytes += chunks[++last]!.length
      while (fits(first - 1, first)) bytes += chunks[--first]!.length
      return {
        indexes: Array.from({ length: last - first + 1 }, (_, at) => first + at),
        firstCopy: best.rank <= RANK.firstCopy,
      }
    },
    hasCloserSource,
    given(now, index) {
      inOrder = false
      awaited[index] ||= now + IDLE_MS
    },
    forget(index) {
      owners.forget(index)
      gateways.forget(index)
    },
  }
}

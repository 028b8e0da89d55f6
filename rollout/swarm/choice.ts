import type { ChunkRef, Millis, NodeId, Random } from '../../protocol/index.ts'
import type { Missing } from './missing.ts'
import { createOwners } from './owners.ts'
import type { Peer } from './peer.ts'
import { segmentsOf } from './segments.ts'
import type { Spread } from './spread.ts'

/** How many candidates are looked at when choosing a chunk: a random sample of what is missing is as good as all of it. */
const SAMPLE = 512
/** Who downloads and has not got a chunk for this long brings in nothing for others. Longer than a chunk may take on a slow link. Milliseconds. */
const IDLE = 3_000
/** Turns are kept once no more is missing than this. Before, there are enough chunks for chance to give everybody another one. Bytes. */
const LAST = 2 * 1024 * 1024

/** How well it serves the swarm to ask for a chunk now, the best first; within a rank the rarest goes first. */
const RANK = {
  /** No downloader is known to have it or to be getting it, and it is this node's to bring in. */
  ownFirstCopy: 0,
  firstCopy: 1,
  timely: 2,
  /** It is better left to others: a peer that would have nothing to do sends it all the same, for a slow one may be meant to bring it. */
  untimely: 3,
  never: 4,
} as const

export interface Mood {
  /** False: also what is better left to others. */
  readonly patient: boolean
  /** False: also what others of the zone are meant to bring over its border. */
  readonly trusting: boolean
  /** False: the link may be a slow one, which a whole segment would hold for long. */
  readonly fast: boolean
}

/** Chunks that follow each other in the image. */
export interface Run {
  readonly indexes: readonly number[]
  /** They are wanted only if the peer has given them to nobody else. */
  readonly firstCopy: boolean
}

/**
 * Which chunks to ask a peer for. Rarest first with random ties, as in BitTorrent (Legout et al., IMC 2006). A complete peer is asked for
 * what it has given to nobody, as long as there is such a thing, so that it sends everything once before it sends anything twice (the aim
 * of BEP 16). Each segment has an owner among the downloaders, by rendezvous hash, so that they seldom ask for the same.
 *
 * Zones: what a peer of this zone has is not asked of one of another. Of a chunk that only other zones have, one of the downloaders of this
 * zone is the gateway, by the same hash, and the others of the zone wait for it: a zone pays once for what crosses its border.
 */
export interface Choice {
  /** Those who download may be others by now. */
  regroup(now: Millis): void
  /**
   * The best chunk, with those beside it that are as good up to `most` bytes; on a fast link in whole segments, and one of them however long it is.
   * Undefined where the peer is to be asked for nothing.
   */
  next(peer: Peer, mood: Mood, most: number): Run | undefined
  /** Whether a chunk has no business to cross the border to this node. */
  isOfZone(index: number): boolean
  /** A peer has given it to another downloader. */
  given(now: Millis, index: number): void
  /** The chunk is here. */
  forget(index: number): void
}

export function createChoice(init: {
  readonly self: NodeId
  readonly chunks: readonly ChunkRef[]
  readonly peers: ReadonlyMap<NodeId, Peer>
  readonly asked: ReadonlyMap<number, unknown>
  readonly missing: Missing
  readonly spread: Spread
  readonly random: Random
}): Choice {
  const { self, chunks, peers, asked, missing, spread, random } = init
  const { holds, complete } = spread
  /** Until when what was given to another is waited for: that one may be gone, or out of reach. 0: it was not given. */
  const awaited = new Float64Array(chunks.length)
  let time = 0
  let isEnding = false
  const segments = segmentsOf(chunks)
  /** A segment goes by the digest of its first chunk. */
  const named = chunks.map((_, index) => chunks[segments.firsts[index]!]!)
  const owners = createOwners(self, named)
  const gateways = createOwners(self, named)

  const isOfZone = (index: number): boolean => spread.near[index]! > 0 || gateways.isOther(index)

  /**
   * Each downloader that has a chunk gives it to one other at a time, so that those who have it double, as in the best schedule there is (Mundinger, Weber and Weiss, 2008). If all
   * asked the first one, it would send the same chunk to everybody while they have nothing to give each other.
   */
  const isTurn = (index: number): boolean =>
    owners.isAmongFirst(index, spread.among[index]!, id => {
      const peer = peers.get(id)
      return peer !== undefined && !holds(peer, index)
    })

  /** A downloader that has it could be asked for more. */
  const canCome = (index: number): boolean => {
    if (spread.among[index] === 0) return false
    for (const peer of peers.values()) {
      // Nothing that is in this zone is asked of another.
      if (complete(peer) || (!peer.near && spread.near[index]! > 0)) continue
      if (peer.askedBytes < peer.window && holds(peer, index)) return true
    }
    return false
  }

  const rankOf = (peer: Peer, index: number, { patient, trusting }: Mood): number => {
    if (asked.has(index) || !holds(peer, index) || (trusting && !peer.near && isOfZone(index))) return RANK.never
    if (!patient) return RANK.timely
    const idle = peer.askedBytes === 0
    if (!complete(peer)) return !isEnding || isTurn(index) ? RANK.timely : idle ? RANK.untimely : RANK.never
    // A complete peer is the only source of something: what downloaders hold is asked of them.
    if (spread.among[index] === 0) {
      if (awaited[index] === 0) return owners.isOther(index) ? RANK.firstCopy : RANK.ownFirstCopy
      if (time > awaited[index]! || !owners.isOther(index)) return RANK.timely
    }
    return idle && !canCome(index) ? RANK.untimely : RANK.never
  }

  const bestOf = (peer: Peer, mood: Mood): { index: number; rank: number } | undefined => {
    const whole = complete(peer)
    const candidates = whole ? missing.indexes : peer.offers
    const top = whole && mood.patient ? RANK.ownFirstCopy : RANK.timely
    let best: { index: number; rank: number; holders: number } | undefined
    let at = candidates.length === 0 ? 0 : random.int(candidates.length)
    for (let looks = 0; looks < SAMPLE && looks < candidates.length; ) {
      if (at >= candidates.length) at = 0
      const index = candidates[at]!
      if (!whole && !missing.has(index)) {
        peer.offers[at] = peer.offers.at(-1)!
        peer.offers.pop()
        continue
      }
      looks += 1
      at += 1
      const holders = spread.all[index]!
      if (best?.rank === top && holders >= best.holders) continue
      const rank = rankOf(peer, index, mood)
      if (rank === RANK.never || (best !== undefined && (rank - best.rank || holders - best.holders) >= 0)) continue
      best = { index, rank, holders }
      // Nothing is rarer than what no other downloader has.
      if (rank === top && spread.among[index] === (whole ? 0 : 1)) break
    }
    return best
  }

  return {
    regroup(now) {
      time = now
      isEnding = missing.total - missing.done <= LAST
      const active: NodeId[] = []
      const bringing: NodeId[] = []
      peers.forEach((peer, id) => {
        if (complete(peer)) return
        if (now - peer.newsAt < IDLE) active.push(id)
        // Who only copies what is here already cannot cross the border, or may not.
        if (peer.near && now - peer.broughtAt < IDLE) bringing.push(id)
      })
      owners.regroup(active)
      gateways.regroup(bringing)
    },
    next(peer, mood, most) {
      const best = bestOf(peer, mood)
      if (best === undefined) return undefined
      let first = best.index
      let last = best.index
      let bytes = chunks[best.index]!.length
      // At the end there are fewer segments than peers who could bring them.
      const inSegments = mood.fast && !isEnding
      const fits = (index: number, beside: number): boolean => {
        if (chunks[index] === undefined || !missing.has(index)) return false
        if (rankOf(peer, index, mood) > Math.max(best.rank, RANK.firstCopy)) return false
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
    isOfZone,
    given(now, index) {
      awaited[index] ||= now + IDLE
    },
    forget(index) {
      owners.forget(index)
      gateways.forget(index)
    },
  }
}

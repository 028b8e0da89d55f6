import { type ChunkRef, type Millis, millis, type NodeId, type Random } from '../../protocol/index.ts'
import { createMissing } from './missing.ts'
import { createOwners } from './owners.ts'
import { createSpread, type Holdings } from './spread.ts'

/**
 * The most that one peer is asked for at a time: several times the bandwidth-delay product of a fast LAN, and still little to ask anew when it stalls. With 8 MiB a receiver
 * is slower (docs/decisions/0042). Bytes.
 */
const WINDOW = 16 * 1024 * 1024
/** The least, and what is asked of a peer whose rate is not known yet. Bytes. */
const SMALLEST_WINDOW = 96 * 1024
/**
 * A complete peer is asked for twice as much as others while so many windows of each peer are missing: what only it has is spread sooner, and it may go sooner. Towards the end
 * the others would wait for what waits there.
 */
const EARLY = 8
/** In between a peer is asked for what it gives in a round trip and this time: more would wait there while another peer could have sent it. Milliseconds. */
const AHEAD = 250
/** Of all peers together no more is asked for than twice what came lately, and this: on a link that carries less than its peers could send, more would only wait there, each chunk for all others. Bytes. */
const FIRST = 32 * 1024
/** What came so long ago counts half. Milliseconds. */
const LATELY = 1_000
/** What is waited for of a peer of which not a byte has come for so long keeps nobody from asking others. Milliseconds. */
const SILENT = 2_000
/** Nor does what was asked for so long ago, though bytes of it come: the largest chunk takes so long at LIMITS.lowestRate. Milliseconds. */
const LATE = 30_000
/** One request names about this much, and half of it at least where a window is larger than that: requests cost both ends as much as chunks. Bytes. */
const BATCH = 1024 * 1024
/** A peer that was asked and gives nothing for this long is given up (Spegel's users ask for just that, spegel#551). Milliseconds. */
const STALL = 10_000
/** How many candidates are looked at when choosing a chunk: a random sample of what is missing is as good as all of it. */
const SAMPLE = 512
/** A chunk that another downloader is meant to bring in from the seed is left to it for this long after nothing else was left to do. Milliseconds. */
const YIELD = 300
/** Nor is it left to them again for this long. Milliseconds. */
const IMPATIENCE = 1_000
/** What another one of this zone is meant to bring in over its border is left to it for as long as something comes, and this long after. Milliseconds. */
const BORDER_YIELD = 5_000
/** Who downloads and has not got a chunk for this long brings in nothing for others. Longer than a chunk may take on a slow link. Milliseconds. */
const IDLE = 3_000
/** How often it looks whether peers still send, whatever else happens. Milliseconds. */
const LOOK_EVERY = 1_000
/** In the endgame a chunk is asked of at most so many peers at once. */
const ENDGAME_COPIES = 2

export type SwarmInput =
  | { readonly type: 'wake' }
  /** A channel to a peer is open; `has` says what it holds. */
  | { readonly type: 'peer'; readonly peer: NodeId; readonly has: Uint8Array }
  | { readonly type: 'has'; readonly peer: NodeId; readonly indexes: readonly number[] }
  | { readonly type: 'gone'; readonly peer: NodeId }
  /** A chunk came and was verified and stored, or was found not to match its digest. */
  | { readonly type: 'chunk'; readonly peer: NodeId; readonly index: number; readonly good: boolean }
  /** Bytes came that are not a whole chunk yet, or the peer may not send now. */
  | { readonly type: 'heard'; readonly peer: NodeId }
  /** The peer does not have it after all. */
  | { readonly type: 'refused'; readonly peer: NodeId; readonly index: number }

export type SwarmEffect =
  | { readonly type: 'request'; readonly peer: NodeId; readonly indexes: readonly number[] }
  | { readonly type: 'cancel'; readonly peer: NodeId; readonly indexes: readonly number[] }
  /** It sent what it should not have: never asked again for this image, and named. */
  | { readonly type: 'ban'; readonly peer: NodeId; readonly reason: string }
  /** It does not deliver; it may come back. */
  | { readonly type: 'drop'; readonly peer: NodeId; readonly reason: string }
  | { readonly type: 'wakeAt'; readonly at: Millis }
  | { readonly type: 'done' }

interface Peer extends Holdings {
  readonly asked: Map<number, Asked>
  askedBytes: number
  /** How much may be asked of it at a time. Bytes. */
  window: number
  /** The shortest that something it was asked for has taken: a round trip, or little more. Milliseconds. */
  quickest: number
  heardAt: Millis
  /** When it was last known to have got a chunk, or was first heard of. */
  newsAt: Millis
  /** When it last had something that this node lacks, or was first heard of. */
  broughtAt: Millis
}

interface Asked {
  readonly at: Millis
  /** What it had been asked for by then and had not sent, this among it. Bytes. */
  readonly queue: number
}

export interface Swarm {
  /** What has happened since the step before, in its order. What to ask for next is thought over once for all of it. */
  step(now: Millis, ...inputs: readonly SwarmInput[]): SwarmEffect[]
  /** What a peer has been asked for and has not sent. */
  asked(peer: NodeId): { readonly bytes: number; readonly chunks: number }
  progress(): { readonly done: number; readonly total: number; readonly missing: number; readonly peers: number }
}

/**
 * Which chunk of one image to ask of whom. Rarest first with random ties, as in BitTorrent (Legout et al., IMC 2006), with one
 * addition that keeps the seed from sending the same chunk many times: of a chunk that only complete peers hold, one of the
 * downloaders is the owner, by rendezvous hash, and the others leave it to him for as long as they have anything else to do.
 *
 * Zones: what a peer of this zone has is not asked of one of another. Of a chunk that only other zones have, one of the downloaders of this
 * zone is the gateway, by the same hash, and the others of the zone wait for it: a zone pays once for what crosses its border.
 */
export function createSwarm(init: {
  self: NodeId
  chunks: readonly ChunkRef[]
  have: (index: number) => boolean
  random: Random
  /** Whether a peer is in this node's zone; all are where it is left out. */
  isNear?: (peer: NodeId) => boolean
}): Swarm {
  const { self, chunks, random, isNear = () => true } = init
  const peers = new Map<NodeId, Peer>()
  const banned = new Set<NodeId>()
  const spread = createSpread(chunks.length)
  const { holds, complete } = spread
  const asked = new Map<number, Set<NodeId>>()
  const missing = createMissing(chunks, init.have, random)
  let finished = false
  let idleSince: Millis | null = null
  let impatientUntil: Millis = millis(0)
  let lookedAt: Millis | null = null
  /** When something last came, or began to be waited for: the gateways of the zone are trusted until a while after. */
  let cameAt: Millis | null = null
  let lately = { bytes: 0, at: millis(0) }
  let effects: SwarmEffect[] = []

  const forget = (id: NodeId): void => {
    const peer = peers.get(id)
    if (peer === undefined) return
    peers.delete(id)
    spread.leave(peer)
    for (const index of peer.asked.keys()) unask(index, id)
  }
  const unask = (index: number, id: NodeId): void => {
    const set = asked.get(index)
    if (set === undefined) return
    set.delete(id)
    if (set.size === 0) asked.delete(index)
  }

  const downloaders =
    (isOne: (peer: Peer, now: Millis) => boolean) =>
    (now: Millis): readonly NodeId[] =>
      [...peers].filter(([, peer]) => !complete(peer) && isOne(peer, now)).map(([id]) => id)
  /** Whether another downloader brings a chunk in from a complete peer. */
  const owners = createOwners(
    self,
    chunks,
    downloaders((peer, now) => now - peer.newsAt < IDLE),
  )
  /** Whether another one of this zone brings it in over the border. Who only copies what is here already cannot cross it, or may not. */
  const gateways = createOwners(
    self,
    chunks,
    downloaders((peer, now) => peer.near && now - peer.broughtAt < IDLE),
  )

  /** Whether a chunk has no business to cross the border to this node. */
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

  /** The best chunk to ask this peer for now. `patient` false: also what is better left to others; `trusting` false: also over the border; `idle`: it is asked for nothing yet. */
  const choose = (peer: Peer, patient: boolean, trusting: boolean, idle: boolean): number | undefined => {
    const whole = complete(peer)
    let best: number | undefined
    let rarest = Number.POSITIVE_INFINITY
    /** The rarest that is better left to others, or that it is others' turn to ask for: a peer that would have nothing to do sends it all the same, for a slow one may be meant to bring it. */
    let untimely: number | undefined
    const { indexes } = missing
    const start = random.int(indexes.length)
    const looks = Math.min(indexes.length, SAMPLE)
    for (let look = 0, at = start; look < looks; look++, at = at + 1 === indexes.length ? 0 : at + 1) {
      const index = indexes[at]!
      if (asked.has(index) || !holds(peer, index) || spread.all[index]! >= rarest) continue
      if (trusting && !peer.near && isOfZone(index)) continue
      // A complete peer is the only source of something: what downloaders hold is asked of them.
      if (patient && (whole ? spread.among[index]! > 0 || owners.isOther(index) : !isTurn(index))) {
        if (!idle || (whole && canCome(index))) continue
        if (untimely === undefined || spread.all[index]! < spread.all[untimely]!) untimely = index
        continue
      }
      rarest = spread.all[index]!
      best = index
      // Nobody else has it: nothing is rarer.
      if (rarest === 1) break
    }
    // Better sent twice than nothing.
    return best ?? (idle ? untimely : undefined)
  }

  /** A chunk that was chosen, and those beside it that are as good a choice, up to so many bytes: they are read, sent and stored in one piece. In the order of the image. */
  const runAround = (peer: Peer, chosen: number, most: number): number[] => {
    const isAlike = (index: number): boolean =>
      index >= 0 &&
      index < chunks.length &&
      missing.has(index) &&
      !asked.has(index) &&
      holds(peer, index) &&
      spread.all[index] === spread.all[chosen] &&
      !owners.isOther(index) &&
      (peer.near || isOfZone(index) === isOfZone(chosen))
    let [first, last, bytes] = [chosen, chosen, chunks[chosen]!.length]
    while (isAlike(last + 1) && bytes + chunks[last + 1]!.length <= most) bytes += chunks[++last]!.length
    while (isAlike(first - 1) && bytes + chunks[first - 1]!.length <= most) bytes += chunks[--first]!.length
    return Array.from({ length: last - first + 1 }, (_, at) => first + at)
  }

  const fill = (now: Millis): void => {
    if (finished || missing.indexes.length === 0) return
    owners.regroup(now)
    gateways.regroup(now)
    cameAt ??= now
    const trusting = now - cameAt < BORDER_YIELD
    if (idleSince !== null && now - idleSince >= YIELD) impatientUntil = millis(now + IMPATIENCE)
    const impatient = now < impatientUntil
    let busy = false
    let reach = 2 * latelyAt(now) + FIRST - onTheWay(now)
    for (const [id, peer] of random.shuffle([...peers])) {
      const early = complete(peer) && missing.total - missing.done > EARLY * peers.size * peer.window
      const window = early ? Math.min(WINDOW, 2 * peer.window) : peer.window
      const room = window - peer.askedBytes
      if (room < BATCH / 2 && window > BATCH) {
        busy = true
        continue
      }
      const picked: number[] = []
      let bytes = 0
      // Asking in batches keeps requests few; a peer whose window is nearly full waits for room.
      while (peer.askedBytes + bytes < window && bytes < reach) {
        const index = choose(peer, !impatient, trusting, peer.askedBytes + bytes === 0)
        if (index === undefined) break
        for (const each of runAround(peer, index, Math.min(window / 2, reach - bytes))) {
          picked.push(each)
          bytes += chunks[each]!.length
          asked.set(each, new Set([id]))
        }
        if (impatient && bytes >= BATCH / 4) break
      }
      if (picked.length > 0) request(now, id, peer, picked)
      reach -= bytes
      if (peer.asked.size > 0) busy = true
    }
    if (!busy && asked.size === 0) idleSince ??= now
    else idleSince = null
    if (missing.indexes.length === asked.size && asked.size > 0) endgame(now, trusting)
  }

  const latelyAt = (now: Millis): number => lately.bytes * 2 ** ((lately.at - now) / LATELY)
  /** What comes of what was asked for. */
  const onTheWay = (now: Millis): number => {
    let bytes = 0
    for (const peer of peers.values()) {
      const [oldest] = peer.asked.values()
      if (oldest !== undefined && now - peer.heardAt < SILENT && now - oldest.at < LATE) bytes += peer.askedBytes
    }
    return bytes
  }

  const request = (now: Millis, id: NodeId, peer: Peer, indexes: readonly number[]): void => {
    if (peer.asked.size === 0) peer.heardAt = now
    let batch: number[] = []
    let bytes = 0
    for (const index of indexes) {
      peer.askedBytes += chunks[index]!.length
      peer.asked.set(index, { at: now, queue: peer.askedBytes })
      batch.push(index)
      bytes += chunks[index]!.length
      if (bytes < BATCH) continue
      effects.push({ type: 'request', peer: id, indexes: batch })
      batch = []
      bytes = 0
    }
    if (batch.length > 0) effects.push({ type: 'request', peer: id, indexes: batch })
  }

  /** All that is missing is on its way: what a slow peer was asked for is asked of an idle one as well. */
  const endgame = (now: Millis, trusting: boolean): void => {
    for (const [id, peer] of peers) {
      if (peer.asked.size > 0) continue
      const extra: number[] = []
      let bytes = 0
      for (const index of missing.indexes) {
        const by = asked.get(index)
        if (by === undefined || by.size >= ENDGAME_COPIES || by.has(id) || !holds(peer, index)) continue
        if (trusting && !peer.near && isOfZone(index)) continue
        // Who is slow beside this one, though bytes of it come.
        const late = Math.min(LATE, 4 * Math.max(YIELD, peer.quickest))
        const slow = [...by].some(other => {
          const { heardAt, asked } = peers.get(other)!
          return now - heardAt > YIELD || now - asked.get(index)!.at > late
        })
        if (!slow) continue
        by.add(id)
        extra.push(index)
        bytes += chunks[index]!.length
        if (bytes >= BATCH / 4) break
      }
      if (extra.length > 0) request(now, id, peer, extra)
    }
  }

  const arrived = (now: Millis, id: NodeId, index: number, good: boolean): void => {
    const peer = peers.get(id)
    if (index < 0 || index >= chunks.length) return ban(id, `it sent chunk ${index}, which the image does not have`)
    if (peer === undefined) {
      if (good && missing.has(index)) settle(index)
      return
    }
    if (good) {
      // It came all the time that it was waited for.
      const share = Math.min(1, LATELY / Math.max(1, now - (peer.asked.get(index)?.at ?? now)))
      lately = { bytes: latelyAt(now) + chunks[index]!.length * share, at: now }
    }
    answered(peer, index, now)
    unask(index, id)
    peer.heardAt = now
    if (good) cameAt = now
    if (!good) return ban(id, `chunk ${index} that it sent does not match its digest`)
    if (missing.has(index)) settle(index)
  }
  const answered = (peer: Peer, index: number, now: Millis): void => {
    const asked = peer.asked.get(index)
    if (asked === undefined) return
    peer.asked.delete(index)
    peer.askedBytes -= chunks[index]!.length
    const took = Math.max(1, now - asked.at)
    peer.quickest = Math.min(peer.quickest, took)
    // Little's law: what was waiting, over how long it waited, is its rate.
    const room = (asked.queue / took) * (peer.quickest + AHEAD)
    const window = peer.window + (room - peer.window) / 4
    peer.window = Math.min(WINDOW, Math.max(SMALLEST_WINDOW, window))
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
    owners.forget(index)
    gateways.forget(index)
  }
  const ban = (id: NodeId, reason: string): void => {
    if (banned.has(id)) return
    banned.add(id)
    forget(id)
    effects.push({ type: 'ban', peer: id, reason })
  }

  const handle = (now: Millis, input: SwarmInput): void => {
    switch (input.type) {
      case 'wake':
        lookedAt = now
        for (const [id, peer] of peers) {
          if (peer.asked.size === 0 || now - peer.heardAt < STALL) continue
          forget(id)
          effects.push({ type: 'drop', peer: id, reason: `it has sent nothing for ${STALL / 1000} s` })
        }
        return
      case 'peer': {
        if (banned.has(input.peer)) return
        forget(input.peer)
        peers.set(input.peer, {
          ...spread.join(input.has, isNear(input.peer)),
          asked: new Map(),
          askedBytes: 0,
          window: SMALLEST_WINDOW,
          quickest: Number.POSITIVE_INFINITY,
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
        if (input.indexes.some(index => index < chunks.length && missing.has(index))) peer.broughtAt = now
        for (const index of input.indexes) spread.gained(peer, index)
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
        if (peer.asked.delete(input.index)) peer.askedBytes -= chunks[input.index]!.length
        unask(input.index, input.peer)
        spread.lost(peer, input.index)
        return
      }
      default:
        return input satisfies never
    }
  }

  return {
    step(now, ...inputs) {
      effects = []
      let news = false
      for (const input of inputs) {
        handle(now, input)
        news ||= input.type !== 'heard'
      }
      if (!news) return effects
      if (!finished && missing.indexes.length === 0) {
        finished = true
        effects.push({ type: 'done' })
      }
      fill(now)
      lookedAt ??= now
      if (!finished) {
        const look = Math.max(now + 1, lookedAt + LOOK_EVERY)
        effects.push({ type: 'wakeAt', at: millis(idleSince === null ? look : Math.min(look, now + YIELD)) })
      }
      return effects
    },
    asked(id) {
      const peer = peers.get(id)
      return { bytes: peer?.askedBytes ?? 0, chunks: peer?.asked.size ?? 0 }
    },
    progress: () => ({
      done: missing.done,
      total: missing.total,
      missing: missing.indexes.length,
      peers: peers.size,
    }),
  }
}

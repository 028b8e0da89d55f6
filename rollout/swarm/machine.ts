import { type ChunkRef, LIMITS, type Millis, millis, type NodeId, type Random } from '../../protocol/index.ts'
import { createChoice, type Mood, type Run } from './choice.ts'
import { createMissing } from './missing.ts'
import type { Peer } from './peer.ts'
import { createSpread } from './spread.ts'

/** The most that one peer is asked for at a time: what is on its way to the disk counts, and more has to come meanwhile (docs/decisions/0060). Bytes. */
const WINDOW = 16 * 1024 * 1024
/** The least, and what is asked of a peer whose rate is not known yet. Bytes. */
const SMALLEST_WINDOW = 96 * 1024
/**
 * A complete peer is asked for twice as much as others while so many windows of each peer are missing: what only it has is spread sooner, and it may go sooner. Towards the end
 * the others would wait for what waits there.
 */
const EARLY = 8
/** But not for so long at first: the handshakes of other downloaders would wait behind it. Milliseconds. */
const BEGINNING = 2_000
/** In between a peer is asked for what it gives in a round trip and this time: more would wait there while another peer could have sent it. Milliseconds. */
const AHEAD = 150
/** Of all peers together no more is asked for than twice what came lately, and this: on a link that carries less than its peers could send, more would only wait there, each chunk for all others. Bytes. */
const FIRST = 32 * 1024
/** In its place where the link has shown to be a fast one. Bytes. */
const FIRST_WHEN_FAST = 1024 * 1024
/** So many peers are asked for a chunk all the same: whether it is the link that is slow, or one sender, shows only beside others. */
const SOURCES = 3
/** What came so long ago counts half. Milliseconds. */
const LATELY = 1_000
/** What is waited for of a peer of which not a byte has come for so long keeps nobody from asking others. Milliseconds. */
const SILENT = 2_000
/** Nor does what was asked for so long ago, though bytes of it come: the largest chunk takes so long at LIMITS.lowestRate. Milliseconds. */
const LATE = 30_000
/** The longest run, and what a request names at least where a window is twice as large: requests cost both ends as much as chunks. Bytes. */
const BATCH = 1024 * 1024
/** A peer that was asked and gives nothing for this long is given up (Spegel's users ask for just that, spegel#551). Milliseconds. */
const STALL = 10_000
/** A chunk that another downloader is meant to bring in from the seed is left to it for this long after nothing else was left to do. Milliseconds. */
const YIELD = 300
/** Nor is it left to them again for this long. Milliseconds. */
const IMPATIENCE = 1_000
/** What another one of this zone is meant to bring in over its border is left to it for as long as something comes, and this long after. Milliseconds. */
const BORDER_YIELD = 5_000
/** How often it looks whether peers still send, whatever else happens. Milliseconds. */
const LOOK_EVERY = 1_000
/** In the endgame a chunk is asked of at most so many peers at once. */
const ENDGAME_COPIES = 2

export type SwarmInput =
  | { readonly type: 'wake' }
  /** A channel to a peer is open; `has` says what it holds. */
  | { readonly type: 'peer'; readonly peer: NodeId; readonly has: Uint8Array }
  | { readonly type: 'has'; readonly peer: NodeId; readonly indexes: readonly number[] }
  /** The peer has given these to other downloaders. */
  | { readonly type: 'given'; readonly peer: NodeId; readonly indexes: readonly number[] }
  | { readonly type: 'gone'; readonly peer: NodeId }
  /** A chunk came and was verified and stored, or was found not to match its digest. */
  | { readonly type: 'chunk'; readonly peer: NodeId; readonly index: number; readonly good: boolean }
  /** Bytes came that are not a whole chunk yet, or the peer may not send now. */
  | { readonly type: 'heard'; readonly peer: NodeId }
  /** The peer does not have it after all. */
  | { readonly type: 'refused'; readonly peer: NodeId; readonly index: number }

export type SwarmEffect =
  /** `firstCopy`: only those that the peer has given to nobody else; of the rest it says `given`. */
  | {
      readonly type: 'request'
      readonly firstCopy: boolean
      readonly peer: NodeId
      readonly indexes: readonly number[]
    }
  | { readonly type: 'cancel'; readonly peer: NodeId; readonly indexes: readonly number[] }
  /** It sent what it should not have: never asked again for this image, and named. */
  | { readonly type: 'ban'; readonly peer: NodeId; readonly reason: string }
  /** It does not deliver; it may come back. */
  | { readonly type: 'drop'; readonly peer: NodeId; readonly reason: string }
  | { readonly type: 'wakeAt'; readonly at: Millis }
  | { readonly type: 'done' }

export interface Swarm {
  /** What has happened since the step before, in its order. What to ask for next is thought over once for all of it. */
  step(now: Millis, ...inputs: readonly SwarmInput[]): SwarmEffect[]
  /** What a peer has been asked for and has not sent. */
  asked(peer: NodeId): { readonly bytes: number; readonly chunks: number }
  /** Whether a peer has said that it has a chunk. */
  holds(peer: NodeId, index: number): boolean
  progress(): { readonly done: number; readonly total: number; readonly missing: number; readonly peers: number }
}

/** How much of one image to ask of whom, and when to give a peer up. Which chunks is choice.ts's to say. */
export function createSwarm(init: {
  self: NodeId
  chunks: readonly ChunkRef[]
  have: (index: number) => boolean
  random: Random
  /** Whether a peer is in this node's zone; all are where it is left out. */
  isNear?: (peer: NodeId) => boolean
  /** Whether this node's link has shown to be a fast one. */
  isFast?: () => boolean
}): Swarm {
  const { self, chunks, random, isNear = () => true, isFast = () => false } = init
  const peers = new Map<NodeId, Peer>()
  const banned = new Set<NodeId>()
  const spread = createSpread(chunks.length)
  const { holds, complete } = spread
  /** Of whom each chunk is asked. The chunks of a run share one list, which is never changed. */
  const asked = new Map<number, readonly NodeId[]>()
  const missing = createMissing(chunks, init.have, random)
  const choice = createChoice({ self, chunks, peers, asked, missing, spread, random })
  let beganAt: Millis | undefined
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
    choice.regroup(now)
    beganAt ??= now
    cameAt ??= now
    const trusting = now - cameAt < BORDER_YIELD
    if (idleSince !== null && now - idleSince >= YIELD) impatientUntil = millis(now + IMPATIENCE)
    const mood = { patient: now >= impatientUntil, trusting, fast: isFast() }
    let busy = false
    let reach = 2 * latelyAt(now) + (mood.fast ? FIRST_WHEN_FAST : FIRST) - onTheWay(now)
    let sources = 0
    for (const peer of peers.values()) if (peer.asked.size > 0) sources += 1
    for (const [id, peer] of random.shuffle([...peers])) {
      const early =
        complete(peer) && now - beganAt > BEGINNING && missing.total - missing.done > EARLY * peers.size * peer.window
      const window = early ? Math.min(WINDOW, 2 * peer.window) : peer.window
      const before = peer.askedBytes
      // Asking in batches keeps requests few; a peer whose window is nearly full waits for room.
      const hasRoom = window <= BATCH || window - before >= Math.max(Math.min(BATCH, window / 2), window / 4)
      while (hasRoom && peer.askedBytes < window && (reach > 0 || (peer.askedBytes === 0 && sources < SOURCES))) {
        const run = choice.next(peer, mood, Math.min(window / 2, BATCH, reach))
        if (run === undefined) break
        if (peer.askedBytes === 0) sources += 1
        reach -= request(now, id, peer, run)
        if (!mood.patient && peer.askedBytes - before >= BATCH / 4) break
      }
      if (peer.asked.size > 0) busy = true
    }
    if (!busy && asked.size === 0) idleSince ??= now
    else idleSince = null
    if (missing.indexes.length === asked.size && asked.size > 0) endgame(now, mood)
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

  /** Gives the bytes. Runs of one kind for one peer go in one request. */
  const request = (now: Millis, id: NodeId, peer: Peer, { indexes, firstCopy }: Run): number => {
    if (peer.asked.size === 0) peer.heardAt = now
    const bytes = indexes.reduce((sum, index) => sum + chunks[index]!.length, 0)
    peer.askedBytes += bytes
    // They come together: each waits for the last of them.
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
  /** It will not come from this peer. */
  const withdraw = (id: NodeId, peer: Peer, index: number): void => {
    if (peer.asked.delete(index)) peer.askedBytes -= chunks[index]!.length
    unask(index, id)
  }

  /** All that is missing is on its way: what a slow peer was asked for is asked of an idle one as well. */
  const endgame = (now: Millis, { trusting, fast }: Mood): void => {
    // It may be this node's link that senders wait for, each beside others, and a second copy would take its time from the first.
    const [silence, longest] = fast ? [YIELD, LATE] : [SILENT, SOURCES * LATE]
    for (const [id, peer] of peers) {
      if (peer.asked.size > 0) continue
      let bytes = 0
      for (const index of missing.indexes) {
        const by = asked.get(index)
        if (by === undefined || by.length >= ENDGAME_COPIES || by.includes(id) || !holds(peer, index)) continue
        if (trusting && !peer.near && choice.isOfZone(index)) continue
        const slow = by.some(other => {
          const { heardAt, asked } = peers.get(other)!
          const { at, queue } = asked.get(index)!
          // Who is slow beside this one, though bytes of it come.
          const late = Math.min(longest, 4 * Math.max(YIELD, queue / peer.rate))
          return now - heardAt > silence || now - at > late
        })
        if (!slow) continue
        bytes += request(now, id, peer, { indexes: [index], firstCopy: false })
        if (bytes >= BATCH / 4) break
      }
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
    peer.rate = asked.queue / took
    const room = peer.rate * (peer.quickest + AHEAD)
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
    choice.forget(index)
  }
  const ban = (id: NodeId, reason: string): void => {
    if (banned.has(id)) return
    banned.add(id)
    forget(id)
    effects.push({ type: 'ban', peer: id, reason })
  }

  const relist = (peer: Peer): void => {
    peer.offers = missing.indexes.filter(index => holds(peer, index))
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
        const holdings = spread.join(input.has, isNear(input.peer))
        peers.set(input.peer, {
          ...holdings,
          offers: complete(holdings) ? [] : missing.indexes.filter(index => holds(holdings, index)),
          asked: new Map(),
          askedBytes: 0,
          window: SMALLEST_WINDOW,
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
          spread.gained(peer, index)
          if (!missing.has(index)) continue
          peer.broughtAt = now
          peer.offers.push(index)
        }
        // Who refuses a chunk and has it again, over and over, would be listed for it each time.
        if (peer.offers.length > chunks.length) relist(peer)
        return
      }
      case 'given': {
        const peer = peers.get(input.peer)
        if (peer === undefined) return
        for (const index of input.indexes) choice.given(now, index)
        const declined = [...new Set(input.indexes)].filter(index => peer.asked.get(index)?.firstCopy === true)
        for (const index of declined) withdraw(input.peer, peer, index)
        // Both ends may keep what was said along with the request.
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
        spread.lost(peer, input.index)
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

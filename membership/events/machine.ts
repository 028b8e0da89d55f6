import {
  EVENT,
  FleetError,
  type FleetEvent,
  type Millis,
  millis,
  type NodeId,
  type Statement,
} from '../../protocol/index.ts'
import { BUFFER, createBuffer, type Delivered, type EventBuffer, toBuffered } from './buffer.ts'
import {
  BUCKETS,
  decodeEventFrame,
  type EventFrame,
  encodeEventFrame,
  FULL_ENTRIES,
  type Have,
  MAX_ENTRIES,
  MAX_ITEMS,
  type Range,
} from './frames.ts'
import { beginHistory, type History, inOrder, learn } from './history.ts'
import { createCausalOrder } from './order.ts'
import { createPulls } from './pulls.ts'
import { createEventRateLimiter, type EventRateLimiter } from './rate-limit.ts'
import type { EventsEffect, EventsInput, EventsMachineInit, EventsState, EventVerdict } from './types.ts'
import { bucketOf } from './vector.ts'

// When to request missing events. Gossip delivers a burst in any order, so wait briefly for events that are only
// delayed, but not long for those that were dropped.
const REQUEST_DELAY_MS = 50
const REQUEST_INTERVAL_MS = 1_000
/** Mean interval, ±50%, of anti-entropy with a random neighbour. */
const SYNC_INTERVAL_MS = 10_000
/** Delay before an extra sync: to pass on what anti-entropy brought, or to fetch events that gossip rate-limited. */
const EAGER_SYNC_MS = 200
/** How long a new node waits for a neighbour that knows the event history. */
const HISTORY_WAIT_MS = 30_000
/** Limit on one answer, unless a single event is larger. Verifying it blocks the loop for about 20 ms. */
const ANSWER_BYTES = 128 * 1024

export interface EventsMachine {
  /** Handles one input and returns the effects to perform, in order. `now` must never decrease. */
  step(now: Millis, input: EventsInput): EventsEffect[]
  /**
   * Classifies a gossiped event. For `news`, which counts against the author's rate limit, forward it and pass it to
   * `step`. For `excess`, pass `step` a `wake`.
   */
  classify(now: Millis, event: FleetEvent, peer: NodeId): EventVerdict
  readonly buffer: Omit<EventBuffer, 'add'>
  /**
   * False while a new node is learning the event history, which may include its own events. Do not fire before then.
   */
  isSettled(): boolean
  /** The seq of the next event fired on this node. */
  nextSeq(): number
  /** The Lamport time of the newest known event. */
  ltime(): number
  state(): EventsState
  stats(): { readonly kept: number; readonly keptBytes: number; readonly waiting: number; readonly authors: number }
}

/**
 * Beyond this many authors, events from non-members are dropped. Per-author state is kept forever, and anyone can
 * generate new author keys.
 */
const MAX_AUTHORS = 10_000

/**
 * The state machine for user events (docs/internals/membership.md). It delivers each event once and in causal order,
 * buffers the newest, and syncs with neighbours to recover what gossip dropped.
 */
export function createEvents(init: EventsMachineInit): EventsMachine {
  const { self, random } = init
  const buffer = createBuffer(init.bounds ?? BUFFER)
  for (const kept of init.kept) buffer.add(kept)
  const pulls = createPulls()
  const links = new Set<NodeId>()
  /** Neighbours that have not sent a digest yet, with the cursor at which their link came up. */
  const metAt = new Map<NodeId, number>()
  const revoked = new Set<NodeId>()
  const paces = new Map<NodeId, EventRateLimiter>()
  let effects: EventsEffect[] = []
  let { cursor, fresh } = init.state
  let history: History | undefined
  let askAt = Number.POSITIVE_INFINITY
  let syncAt = init.now + random.int(SYNC_INTERVAL_MS)
  let armedAt: number | undefined
  /** Digests received before this node learned the history. An empty answer would be mistaken for an empty history. */
  const unanswered = new Map<NodeId, readonly number[]>()
  /** When a new node that meets only other new nodes stops waiting for the history. */
  let aloneUntil = Number.POSITIVE_INFINITY
  /** Neighbours that are due an extra digest. */
  let eager: { at: number; readonly peers: Set<NodeId> } | undefined

  const order = createCausalOrder(self, init.state, {
    deliver(statement, told) {
      cursor += 1
      const event: Delivered = { cursor, statement, told }
      buffer.add(toBuffered(event))
      effects.push({ type: 'deliver', event })
    },
    lost: (node, from, to) => effects.push({ type: 'lost', node, from, to }),
    without: ({ body: { node, seq } }, cause, at) => effects.push({ type: 'without', node, seq, cause, at }),
  })
  const { vector } = order
  if (fresh) order.hold()

  const send = (peer: NodeId, frame: EventFrame | undefined): void => {
    if (frame !== undefined) effects.push({ type: 'send', peer, frame: encodeEventFrame(frame) })
  }
  const sendDigest = (peer: NodeId): void => send(peer, { type: 'digest', digests: vector.digests() })
  const soon = (now: Millis, peers: Iterable<NodeId>): void => {
    eager ??= { at: now + EAGER_SYNC_MS, peers: new Set() }
    for (const peer of peers) eager.peers.add(peer)
  }
  const have = (node: NodeId, floor: number): Have => [node, floor, buffer.from(node, floor)]

  // ---- anti-entropy ----

  /**
   * The floors to report to a peer. A new node treats the first answer as history and does not announce those events.
   * So the first answer leaves out events delivered since the link came up, which may have been fired after the peer
   * joined.
   */
  const floorsFor = (now: Millis, peer: NodeId): [NodeId, number][] => {
    const met = metAt.get(peer)
    metAt.delete(peer)
    const since = met === undefined ? new Map<NodeId, number>() : buffer.firstSince(met)
    if (since.size > 0) soon(now, [peer])
    return [...vector.entries()].map(([node, floor]) => [node, (since.get(node) ?? floor + 1) - 1])
  }
  const answerDigest = (now: Millis, peer: NodeId, digests: readonly number[]): void => {
    if (fresh) return void unanswered.set(peer, digests)
    const ours = vector.digests()
    const byBucket: Have[][] = Array.from({ length: BUCKETS }, () => [])
    for (const [node, floor] of floorsFor(now, peer)) if (floor > 0) byBucket[bucketOf(node)]!.push(have(node, floor))
    let frame = { buckets: [] as number[], entries: [] as Have[] }
    for (let bucket = 0; bucket < BUCKETS; bucket++) {
      if (ours[bucket] === digests[bucket]) continue
      if (frame.entries.length >= FULL_ENTRIES) {
        send(peer, { type: 'vector', ...frame, last: false })
        frame = { buckets: [], entries: [] }
      }
      frame.buckets.push(bucket)
      frame.entries.push(...byBucket[bucket]!.slice(0, MAX_ENTRIES - FULL_ENTRIES))
    }
    send(peer, { type: 'vector', ...frame, last: true })
  }
  const lacking = (entries: readonly Have[]): Range[] =>
    entries
      .filter(([node, upTo]) => !revoked.has(node) && upTo > vector.floor(node))
      .map(([node, upTo, from]) => [node, Math.max(from, vector.floor(node) + 1), upTo] as const)
  const tellAhead = (peer: NodeId, buckets: readonly number[], theirs: readonly Have[]): void => {
    const known = new Map(theirs.map(([node, upTo]) => [node, upTo]))
    const entries: Have[] = []
    for (const [node, floor] of vector.entries())
      if (buckets.includes(bucketOf(node)) && floor > (known.get(node) ?? 0)) entries.push(have(node, floor))
    if (entries.length > 0) send(peer, { type: 'ahead', entries: entries.slice(0, MAX_ENTRIES) })
  }

  // ---- learning the history as a new node ----

  const studyHistory = (now: Millis, peer: NodeId, entries: readonly Have[], last: boolean): void => {
    history ??= beginHistory(now, peer)
    if (history.peer !== peer || history.complete) return
    // Include this node's own events: after losing its data directory it must not reuse sequence numbers.
    const others = entries.filter(([node]) => !revoked.has(node))
    learn(history, others, last)
    send(
      peer,
      pulls.ask(
        now,
        peer,
        others.map(([node, upTo, from]) => [node, from, upTo] as const),
      ),
    )
    if (history.complete && !pulls.busy(peer)) settle(now)
  }
  /** Accepts the history learned so far as complete. Events delivered from now on are announced. */
  const settle = (now: Millis): void => {
    const known = history
    history = undefined
    fresh = false
    for (const event of known === undefined ? [] : inOrder(known)) order.recall(event)
    // The history also predates the neighbours that linked in the meantime.
    for (const peer of metAt.keys()) metAt.set(peer, cursor)
    const floors = [...(known?.floors ?? [])]
    effects.push({ type: 'settled', floors })
    for (const [node, floor] of floors) order.skip(node, floor)
    order.release(now)
    soon(now, links)
    for (const [peer, digests] of unanswered) if (links.has(peer)) answerDigest(now, peer, digests)
    unanswered.clear()
  }

  // ---- incoming events and frames ----

  const isStranger = (node: NodeId): boolean => vector.floor(node) === 0 && !init.knows(node)
  const take = (now: Millis, event: Statement<FleetEvent>, peer: NodeId): void => {
    const { node, seq } = event.body
    if (revoked.has(node) || order.known(event.body)) return
    if (isStranger(node) && vector.authors >= MAX_AUTHORS) return
    // An own event that a restored or damaged data directory has forgotten. Record it, but do not announce it again.
    if (node === self) return order.recall(event)
    if (history?.peer === peer && seq <= (history.floors.get(node) ?? 0)) return void history.events.push(event)
    order.take(now, event, peer)
    if (order.waiting() > 0) askAt = Math.min(askAt, now + REQUEST_DELAY_MS)
  }
  const takeItems = (now: Millis, peer: NodeId, frame: Extract<EventFrame, { type: 'items' }>): void => {
    const before = cursor
    for (const bytes of frame.items) {
      const event = init.open(bytes)
      // Accept only requested events. All others must come through gossip, which is rate-limited.
      if (event === undefined || !pulls.took(peer, event.body.node, event.body.seq)) continue
      const { node } = event.body
      const floor = vector.floor(node)
      take(now, event, peer)
      // Only an event that raises the floor counts as progress on the gap.
      if (vector.floor(node) > floor) order.coming(now, node)
    }
    if (frame.last) send(peer, pulls.answered(now, peer, frame.more))
    if (history?.peer === peer && history.complete && !pulls.busy(peer)) settle(now)
    if (cursor > before)
      soon(
        now,
        [...links].filter(link => link !== peer),
      )
  }
  const takeFrame = (now: Millis, peer: NodeId, frame: EventFrame): void => {
    switch (frame.type) {
      case 'digest':
        return answerDigest(now, peer, frame.digests)
      case 'vector':
        if (fresh) studyHistory(now, peer, frame.entries, frame.last)
        else send(peer, pulls.ask(now, peer, lacking(frame.entries)))
        return tellAhead(peer, frame.buckets, frame.entries)
      case 'ahead':
        if (!fresh) send(peer, pulls.ask(now, peer, lacking(frame.entries)))
        return
      case 'want': {
        const { items, more } = buffer.pick(frame.ranges, ANSWER_BYTES, MAX_ITEMS)
        return send(peer, { type: 'items', items, last: true, more })
      }
      case 'items':
        return takeItems(now, peer, frame)
      default:
        return frame satisfies never
    }
  }

  // ---- timers ----

  const ask = (now: Millis): void => {
    const wanted = new Map<NodeId, Range[]>()
    const other = random.pick([...links])
    for (const { range, peer } of order.missing()) {
      const source = peer !== undefined && links.has(peer) ? peer : other
      if (source !== undefined) wanted.set(source, [...(wanted.get(source) ?? []), range])
    }
    for (const [peer, ranges] of wanted) send(peer, pulls.ask(now, peer, ranges))
    askAt = order.waiting() === 0 ? Number.POSITIVE_INFINITY : now + REQUEST_INTERVAL_MS
  }
  const wake = (now: Millis): void => {
    // A neighbour timed out, so sync with a random one.
    if (pulls.expire(now)) soon(now, random.shuffle([...links]).slice(0, 1))
    if (history !== undefined && (now >= history.until || (history.complete && !pulls.busy(history.peer)))) settle(now)
    if (fresh && history === undefined && now >= aloneUntil) settle(now)
    order.giveUp(now, (node, upTo) => pulls.isAsked(now, node, upTo))
    if (now >= askAt) ask(now)
    if (now >= syncAt) {
      syncAt = now + SYNC_INTERVAL_MS / 2 + random.int(SYNC_INTERVAL_MS)
      const peer = random.pick([...links])
      if (peer !== undefined) sendDigest(peer)
    }
    if (eager !== undefined && now >= eager.at) {
      const { peers } = eager
      eager = undefined
      for (const peer of peers) if (links.has(peer)) sendDigest(peer)
    }
  }
  const nextWake = (now: Millis): Millis =>
    millis(
      Math.max(
        now + 1,
        Math.min(
          askAt,
          syncAt,
          order.expiresAt(),
          pulls.nextAt(),
          eager?.at ?? Number.POSITIVE_INFINITY,
          history?.until ?? (fresh ? aloneUntil : Number.POSITIVE_INFINITY),
        ),
      ),
    )

  const handle = (now: Millis, input: EventsInput): void => {
    switch (input.type) {
      case 'wake':
        armedAt = undefined
        return
      case 'founder':
        if (fresh) settle(now)
        return
      case 'linkUp': {
        const known = links.has(input.peer)
        links.add(input.peer)
        if (known) return
        if (fresh) aloneUntil = Math.min(aloneUntil, now + HISTORY_WAIT_MS)
        metAt.set(input.peer, cursor)
        sendDigest(input.peer)
        return
      }
      case 'linkDown':
        links.delete(input.peer)
        metAt.delete(input.peer)
        unanswered.delete(input.peer)
        if (links.size === 0) aloneUntil = Number.POSITIVE_INFINITY
        if (pulls.drop(input.peer)) soon(now, random.shuffle([...links]).slice(0, 1))
        if (history?.peer !== input.peer) return
        // Use the history if its vector is complete. Otherwise start over with the next neighbour.
        if (history.complete) settle(now)
        else history = undefined
        return
      case 'frame':
        if (revoked.has(input.peer)) return
        try {
          takeFrame(now, input.peer, decodeEventFrame(input.frame))
        } catch (error) {
          if (!(error instanceof FleetError)) throw error
          effects.push({ type: 'misbehaved', peer: input.peer, reason: error.message })
        }
        return
      case 'gossip':
        return take(now, input.event, input.peer)
      case 'fire':
        return order.fire(
          init.sign(EVENT, {
            node: self,
            ...order.next(),
            name: input.name,
            payload: input.payload,
            coalesce: input.coalesce,
          }),
        )
      case 'revoked':
        if (input.node === self) return
        revoked.add(input.node)
        paces.delete(input.node)
        return order.expel(input.node)
      default:
        return input satisfies never
    }
  }

  return {
    step(now, input) {
      effects = []
      handle(now, input)
      wake(now)
      const at = nextWake(now)
      if (at !== armedAt) {
        armedAt = at
        effects.push({ type: 'wakeAt', at })
      }
      return effects
    },
    classify(now, event, peer) {
      if (revoked.has(event.node) || order.known(event)) return 'known'
      // The author's record may still be in flight. Fetch the event later from the peer that forwarded it.
      if (isStranger(event.node)) {
        soon(now, [peer])
        return 'excess'
      }
      const pace = paces.get(event.node) ?? createEventRateLimiter()
      paces.set(event.node, pace)
      if (pace.take(now, event.payload.byteLength)) return 'news'
      soon(now, [peer])
      return 'excess'
    },
    buffer,
    isSettled: () => !fresh || links.size === 0,
    nextSeq: () => order.next().seq,
    ltime: () => order.next().ltime - 1,
    state: () => ({ ...order.state(), cursor, fresh }),
    stats: () => {
      const { count, bytes } = buffer.size()
      return { kept: count, keptBytes: bytes, waiting: order.waiting(), authors: order.state().floors.length }
    },
  }
}

import { type FleetEvent, LIMITS, type Millis, type NodeId, type Statement } from '../../protocol/index.ts'
import type { Range } from './frames.ts'
import { createVector, type Vector } from './vector.ts'

/** How long an event waits for its predecessors before it is delivered without them. */
export const GAP_TIMEOUT_MS = 10_000
/** The longest wait while a neighbour is still sending predecessors, and how often such a wait is rechecked. */
const MAX_GAP_WAIT_MS = 60 * 60_000
const RECHECK_MS = 1_000

// Limits on waiting events. Events beyond them are dropped, and anti-entropy fetches them again.
const MAX_WAITING = 4_096
const MAX_WAITING_BYTES = 16 * 1024 * 1024
const MAX_WAITING_PER_AUTHOR = 1_024

type Event = Statement<FleetEvent>

/** The ordering state that survives a restart. */
export interface OrderState {
  readonly floors: readonly (readonly [NodeId, number])[]
  readonly frontier: readonly (readonly [node: NodeId, seq: number, ltime: number])[]
  readonly clock: number
}

export interface OrderHooks {
  /** `told` is false for an event from before this node joined. */
  deliver(event: Event, told: boolean): void
  /** This range of the author's events will never be delivered on this node. */
  lost(node: NodeId, from: number, to: number): void
  /** The event is delivered without a cause that it names, because nothing proves that the cause exists. */
  without(event: Event, cause: NodeId, seq: number): void
}

interface Waiting {
  readonly event: Event
  readonly since: Millis
  /** The neighbour that sent the event. */
  readonly peer: NodeId
  asked: number
}

/** Accepts events and delivers those whose predecessors have been delivered. */
export interface EventDelivery {
  /** Accepts a new event. False if there is no room for it. */
  take(now: Millis, event: Event, peer: NodeId): boolean
  known(event: FleetEvent): boolean
  /** Delivers an event of this node, which follows everything delivered so far. */
  fire(event: Event): void
  /** Records an event from the history without announcing it. */
  recall(event: Event): void
  /** The ordering fields for this node's next event. */
  next(): Pick<FleetEvent, 'seq' | 'ltime' | 'after'>
  /** Treats the author's events up to `seq` as done. */
  skip(node: NodeId, seq: number): void
  /** Stops waiting for a revoked author's events. */
  expel(node: NodeId): void
  /** Suspends delivery, requests and timeouts until `release`. */
  hold(): void
  /** Resumes. Waiting events get a full GAP_TIMEOUT_MS, since their predecessors have not been requested yet. */
  release(now: Millis): void
}

/** Tracks the gaps that hold up waiting events. */
export interface EventGaps {
  /** The missing ranges, each with the neighbour to ask first (undefined if it was already asked). */
  missing(): { range: Range; peer: NodeId | undefined }[]
  /** Notes that a requested event of this author arrived, so more are probably in flight. */
  coming(now: Millis, node: NodeId): void
  /**
   * Delivers events that have waited too long, unless their predecessors are in flight. `isAsked` tells whether a
   * request for an author's events up to `upTo` is outstanding.
   */
  giveUp(now: Millis, isAsked: (node: NodeId, upTo: number) => boolean): void
  /** When the next wait times out; Infinity if no event is waiting. */
  expiresAt(): number
  /** The number of waiting events. */
  waiting(): number
}

/**
 * Delivers each event once: in seq order per author, and after the events that its `after` names (causal order;
 * Birman, Schiper and Stephenson, TOCS 1991, with named causes in place of whole vectors). The only state per author
 * is its floor: every event up to it was delivered or given up, so none is delivered twice or late.
 */
export interface CausalOrder extends EventDelivery, EventGaps {
  readonly vector: Vector
  state(): OrderState
}

export function createCausalOrder(self: NodeId, initial: OrderState, hooks: OrderHooks): CausalOrder {
  const vector = createVector(initial.floors)
  const frontier = new Map<NodeId, { seq: number; ltime: number }>(
    initial.frontier.map(([node, seq, ltime]) => [node, { seq, ltime }]),
  )
  let clock = initial.clock
  /** Waiting events in order of arrival. */
  const arrivals = new Set<Waiting>()
  const byAuthor = new Map<NodeId, Map<number, Waiting>>()
  /** For each author, the authors whose next event waits for one of its events. */
  const blocked = new Map<NodeId, Set<NodeId>>()
  const expelled = new Set<NodeId>()
  /** When anti-entropy last brought an event of each author. */
  const cameAt = new Map<NodeId, Millis>()
  /** No wait times out before this time. */
  let postponedTo = 0
  let bytes = 0
  let held = false

  const remove = (waiting: Waiting): void => {
    const { node, seq } = waiting.event.body
    if (!arrivals.delete(waiting)) return
    bytes -= waiting.event.bytes.byteLength
    const own = byAuthor.get(node)!
    own.delete(seq)
    if (own.size === 0) byAuthor.delete(node)
  }
  /** Raises an author's floor and drops its waiting events at or below it. */
  const raise = (node: NodeId, seq: number): void => {
    if (!vector.raise(node, seq)) return
    for (const waiting of byAuthor.get(node)?.values() ?? []) if (waiting.event.body.seq <= seq) remove(waiting)
  }
  const deliver = (event: Event, told = true): void => {
    const { node, seq, ltime, after } = event.body
    raise(node, seq)
    clock = Math.max(clock, ltime)
    for (const [cause, at] of after)
      if ((frontier.get(cause)?.seq ?? Number.POSITIVE_INFINITY) <= at) frontier.delete(cause)
    frontier.delete(node)
    frontier.set(node, { seq, ltime })
    if (frontier.size > LIMITS.eventAfter) frontier.delete(leastOf(frontier))
    hooks.deliver(event, told)
  }
  const unmet = ({ body }: Event): (readonly [NodeId, number])[] =>
    body.after.filter(([node, seq]) => node !== body.node && !expelled.has(node) && vector.floor(node) < seq)

  /** Delivers every event that is ready, starting with these authors' next events. */
  const settle = (nodes: readonly NodeId[]): void => {
    if (held) return
    const queue = [...nodes]
    for (let node = queue.pop(); node !== undefined; node = queue.pop()) {
      const wakened = blocked.get(node)
      if (wakened !== undefined) {
        blocked.delete(node)
        queue.push(...wakened)
      }
      const next = byAuthor.get(node)?.get(vector.floor(node) + 1)
      if (next === undefined) continue
      const [cause] = unmet(next.event)
      if (cause === undefined) {
        remove(next)
        deliver(next.event)
        queue.push(node)
        continue
      }
      const others = blocked.get(cause[0]) ?? new Set()
      blocked.set(cause[0], others.add(node))
    }
  }

  /** The event and all waiting events that must precede it, in delivery order. */
  const past = (first: Waiting): Waiting[] => {
    const found = new Set([first])
    for (const { event } of found) {
      const { node, seq } = event.body
      for (const [cause, at] of [[node, seq - 1] as const, ...unmet(event)])
        for (const waiting of byAuthor.get(cause)?.values() ?? []) if (waiting.event.body.seq <= at) found.add(waiting)
    }
    return [...found].sort((a, b) => compareEvents(a.event.body, b.event.body))
  }
  const force = ({ event }: Waiting): void => {
    const { node, seq } = event.body
    const floor = vector.floor(node)
    if (seq <= floor) return
    // The author's signature on this seq proves that the earlier events exist.
    if (seq > floor + 1) hooks.lost(node, floor + 1, seq - 1)
    for (const [cause, at] of unmet(event)) {
      // A named cause is only a claim until its author has signed that seq or a later one. A false claim must not make
      // this node skip the author's future events.
      const signed = Math.max(0, ...(byAuthor.get(cause)?.keys() ?? []))
      if (signed < at) {
        hooks.without(event, cause, at)
        continue
      }
      hooks.lost(cause, vector.floor(cause) + 1, at)
      raise(cause, at)
    }
    deliver(event)
  }

  /** True if a predecessor of any of these events is in flight. On a slow link that can take minutes. */
  const isOnTheWay = (
    now: Millis,
    all: readonly Waiting[],
    isAsked: (node: NodeId, upTo: number) => boolean,
  ): boolean =>
    all.some(({ event }) => {
      const { node, seq } = event.body
      const awaited: (readonly [NodeId, number])[] = unmet(event)
      if (seq > vector.floor(node) + 1) awaited.push([node, seq - 1])
      return awaited.some(
        ([author, upTo]) =>
          isAsked(author, upTo) || now - (cameAt.get(author) ?? Number.NEGATIVE_INFINITY) < GAP_TIMEOUT_MS,
      )
    })

  return {
    vector,
    known: ({ node, seq }) => seq <= vector.floor(node) || byAuthor.get(node)?.has(seq) === true,
    take(now, event, peer) {
      const { node, seq } = event.body
      const own = byAuthor.get(node) ?? new Map<number, Waiting>()
      const size = event.bytes.byteLength
      if (arrivals.size >= MAX_WAITING || bytes + size > MAX_WAITING_BYTES || own.size >= MAX_WAITING_PER_AUTHOR) {
        // Never refuse the event that unblocks the rest. Evict the author's newest instead; it will be fetched again.
        if (seq !== vector.floor(node) + 1) return false
        if (own.size > 0) remove(own.get(Math.max(...own.keys()))!)
      }
      const waiting = { event, since: now, peer, asked: 0 }
      arrivals.add(waiting)
      byAuthor.set(node, own.set(seq, waiting))
      bytes += size
      settle([node])
      return true
    },
    next: () => ({
      seq: vector.floor(self) + 1,
      ltime: Math.min(clock + 1, Number.MAX_SAFE_INTEGER),
      after: [...frontier].filter(([node]) => node !== self).map(([node, { seq }]) => [node, seq] as const),
    }),
    fire(event) {
      deliver(event)
      settle([self])
    },
    recall(event) {
      deliver(event, false)
      settle([event.body.node])
    },
    skip(node, seq) {
      raise(node, seq)
      settle([node])
    },
    expel(node) {
      expelled.add(node)
      frontier.delete(node)
      for (const waiting of [...(byAuthor.get(node)?.values() ?? [])]) remove(waiting)
      settle([node])
    },
    hold() {
      held = true
    },
    release(now) {
      held = false
      postponedTo = now + GAP_TIMEOUT_MS
      settle([...byAuthor.keys()])
    },
    missing() {
      const ranges: { range: Range; peer: NodeId | undefined }[] = []
      if (held) return ranges
      for (const [node, own] of byAuthor) {
        const floor = vector.floor(node)
        const first = own.get(floor + 1) ?? own.get(Math.min(...own.keys()))!
        const peer = first.asked++ === 0 ? first.peer : undefined
        const { seq } = first.event.body
        if (seq > floor + 1) ranges.push({ range: [node, floor + 1, seq - 1], peer })
        for (const [cause, at] of unmet(first.event)) ranges.push({ range: [cause, vector.floor(cause) + 1, at], peer })
      }
      return ranges
    },
    coming: (now, node) => void cameAt.set(node, now),
    giveUp(now, isAsked) {
      if (held || now < postponedTo) return
      for (const [node, at] of cameAt) if (now - at >= GAP_TIMEOUT_MS) cameAt.delete(node)
      for (;;) {
        const [oldest] = arrivals
        if (oldest === undefined || now < oldest.since + GAP_TIMEOUT_MS) return
        const before = past(oldest)
        if (now < oldest.since + MAX_GAP_WAIT_MS && isOnTheWay(now, before, isAsked)) {
          postponedTo = now + RECHECK_MS
          return
        }
        for (const waiting of before) force(waiting)
        remove(oldest)
        settle([...byAuthor.keys()])
      }
    },
    expiresAt() {
      const [oldest] = arrivals
      return held || oldest === undefined
        ? Number.POSITIVE_INFINITY
        : Math.max(oldest.since + GAP_TIMEOUT_MS, postponedTo)
    },
    waiting: () => arrivals.size,
    state: () => ({
      floors: [...vector.entries()],
      frontier: [...frontier].map(([node, { seq, ltime }]) => [node, seq, ltime] as const),
      clock,
    }),
  }
}

/** A total order in which causes precede effects, provided that authors follow Lamport's rule. */
export function compareEvents(a: FleetEvent, b: FleetEvent): number {
  return a.ltime - b.ltime || (a.node < b.node ? -1 : a.node > b.node ? 1 : a.seq - b.seq)
}

function leastOf(frontier: ReadonlyMap<NodeId, { ltime: number }>): NodeId {
  let [least, lowest] = ['' as NodeId, Number.POSITIVE_INFINITY]
  for (const [node, { ltime }] of frontier) if (ltime < lowest) [least, lowest] = [node, ltime]
  return least
}

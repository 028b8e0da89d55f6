import type { FleetEvent, Millis, NodeId, Statement } from '../../protocol/index.ts'
import type { Range } from './frames.ts'
import type { Vector } from './vector.ts'
import type { Waiting, WaitingEvents } from './waiting.ts'

/** How long an event waits for its predecessors before it is delivered without them. */
export const GAP_TIMEOUT_MS = 10_000
/**
 * An event waits up to MAX_GAP_WAIT_MS for the events before it, as long as a neighbour is still sending them. That
 * condition is rechecked every RECHECK_MS.
 */
const MAX_GAP_WAIT_MS = 60 * 60_000
const RECHECK_MS = 1_000

/** Tracks the missing events that block the delivery of later ones. */
export interface EventGaps {
  /** The missing ranges, each with the neighbour to ask first (undefined if it was already asked). */
  missing(): { range: Range; peer: NodeId | undefined }[]
  /** Notes that a requested event of this author arrived, so more are probably in flight. */
  coming(now: Millis, node: NodeId): void
  /**
   * Delivers the events that have waited too long for missing predecessors, unless those are on their way. `isAsked`
   * tells whether a request for an author's events up to `upTo` is outstanding.
   */
  giveUp(now: Millis, isAsked: (node: NodeId, upTo: number) => boolean): void
  /** When the next wait times out; Infinity if no event is waiting. */
  expiresAt(): number
  /** The number of waiting events. */
  waiting(): number
}

/** The causal order whose gaps are tracked. */
interface Order {
  readonly vector: Vector
  /** Returns the event's causal dependencies that have not been delivered yet. */
  unmet(event: Statement<FleetEvent>): (readonly [NodeId, number])[]
  /** Delivers an event without its missing predecessors. */
  force(waiting: Waiting): void
  /** Delivers every event that is ready, starting with these authors' next events. */
  settle(nodes: readonly NodeId[]): void
  isHeld(): boolean
}

/** Creates the gap tracker. Its `postpone` gives every waiting event a full GAP_TIMEOUT_MS from now. */
export function createGaps(pending: WaitingEvents, order: Order): EventGaps & { postpone(now: Millis): void } {
  const { arrivals, byAuthor } = pending
  const { vector, unmet } = order
  /** When anti-entropy last brought an event of each author. */
  const cameAt = new Map<NodeId, Millis>()
  /** Events that are waiting for missing predecessors do not time out before this time. */
  let postponedTo = 0

  /** Returns the event and all waiting events that must precede it, in delivery order. */
  const past = (first: Waiting): Waiting[] => {
    const found = new Set([first])
    for (const { event } of found) {
      const { node, seq } = event.body
      for (const [cause, at] of [[node, seq - 1] as const, ...unmet(event)])
        for (const waiting of byAuthor.get(cause)?.values() ?? []) if (waiting.event.body.seq <= at) found.add(waiting)
    }
    return [...found].sort((a, b) => compareEvents(a.event.body, b.event.body))
  }
  /**
   * Whether a predecessor of any of these events is still in flight. On a slow link, one can take minutes to arrive.
   */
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
    postpone(now) {
      postponedTo = now + GAP_TIMEOUT_MS
    },
    missing() {
      const ranges: { range: Range; peer: NodeId | undefined }[] = []
      if (order.isHeld()) return ranges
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
      if (order.isHeld() || now < postponedTo) return
      for (const [node, at] of cameAt) if (now - at >= GAP_TIMEOUT_MS) cameAt.delete(node)
      for (;;) {
        const [oldest] = arrivals
        if (oldest === undefined || now < oldest.since + GAP_TIMEOUT_MS) return
        const before = past(oldest)
        if (now < oldest.since + MAX_GAP_WAIT_MS && isOnTheWay(now, before, isAsked)) {
          postponedTo = now + RECHECK_MS
          return
        }
        for (const waiting of before) order.force(waiting)
        pending.remove(oldest)
        order.settle([...byAuthor.keys()])
      }
    },
    expiresAt() {
      const [oldest] = arrivals
      return order.isHeld() || oldest === undefined
        ? Number.POSITIVE_INFINITY
        : Math.max(oldest.since + GAP_TIMEOUT_MS, postponedTo)
    },
    waiting: () => arrivals.size,
  }
}

/** A total order in which causes precede effects, provided that authors follow Lamport's rule. */
export function compareEvents(a: FleetEvent, b: FleetEvent): number {
  return a.ltime - b.ltime || (a.node < b.node ? -1 : a.node > b.node ? 1 : a.seq - b.seq)
}

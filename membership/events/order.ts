import { type FleetEvent, LIMITS, type Millis, type NodeId, type Statement } from '../../protocol/index.ts'
import { createGaps, type EventGaps } from './gaps.ts'
import { createVector, type Vector } from './vector.ts'
import { createWaitingEvents, type Waiting } from './waiting.ts'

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
  /**
   * Reports that an event is being delivered without one of its dependencies. The dependency is not reported as lost,
   * because nothing proves that it exists.
   */
  without(event: Event, cause: NodeId, seq: number): void
}

/** Accepts events and delivers those whose predecessors have been delivered. */
export interface EventDelivery {
  /** Accepts a new event. False if there is no room for it. */
  take(now: Millis, event: Event, peer: NodeId): boolean
  known(event: FleetEvent): boolean
  /** Delivers an event fired on this node, ordered after everything delivered so far. */
  fire(event: Event): void
  /** Records an event from before this node joined. It is kept for replay, but not delivered to subscribers. */
  recall(event: Event): void
  /** The ordering fields for this node's next event. */
  next(): Pick<FleetEvent, 'seq' | 'ltime' | 'after'>
  /** Stops waiting for the author's events up to `seq`. */
  skip(node: NodeId, seq: number): void
  /** Stops waiting for a revoked author's events. */
  expel(node: NodeId): void
  /** Suspends delivery, requests and timeouts until `release`. */
  hold(): void
  /**
   * Resumes delivery, requests and timeouts. Each waiting event gets a full GAP_TIMEOUT_MS again, since its missing
   * predecessors were not requested during `hold`.
   */
  release(now: Millis): void
}

/**
 * Delivers each event once and in causal order: after its author's earlier events, and after the events listed in its
 * `after` field (Birman, Schiper and Stephenson, TOCS 1991, but listing causes instead of whole vectors). The only
 * state per author is its floor, the seq up to which all events were delivered or skipped. So no event is delivered
 * twice or late.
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
  const pending = createWaitingEvents(vector)
  const { byAuthor, remove } = pending
  /** Maps each author A to the other authors whose next event is waiting for an event from A. */
  const blocked = new Map<NodeId, Set<NodeId>>()
  const expelled = new Set<NodeId>()
  let held = false

  /**
   * Records an author's events up to and including `seq` as delivered or skipped, and drops any that are still waiting.
   */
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

  const force = ({ event }: Waiting): void => {
    const { node, seq } = event.body
    const floor = vector.floor(node)
    if (seq <= floor) return
    // Report the skipped events as lost. They must exist, because their author has signed a later seq.
    if (seq > floor + 1) hooks.lost(node, floor + 1, seq - 1)
    for (const [cause, at] of unmet(event)) {
      // This event depends on event number `at` of node `cause`. Mark that node's events up to `at` as lost only if it
      // is known to have signed that number or a later one. Otherwise a forged dependency could suppress its future
      // events.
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

  const { postpone, ...gaps } = createGaps(pending, { vector, unmet, force, settle, isHeld: () => held })

  return {
    ...gaps,
    vector,
    known: ({ node, seq }) => seq <= vector.floor(node) || byAuthor.get(node)?.has(seq) === true,
    take(now, event, peer) {
      if (!pending.add(now, event, peer)) return false
      settle([event.body.node])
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
      postpone(now)
      settle([...byAuthor.keys()])
    },
    state: () => ({
      floors: [...vector.entries()],
      frontier: [...frontier].map(([node, { seq, ltime }]) => [node, seq, ltime] as const),
      clock,
    }),
  }
}

function leastOf(frontier: ReadonlyMap<NodeId, { ltime: number }>): NodeId {
  let [least, lowest] = ['' as NodeId, Number.POSITIVE_INFINITY]
  for (const [node, { ltime }] of frontier) if (ltime < lowest) [least, lowest] = [node, ltime]
  return least
}

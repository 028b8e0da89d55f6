import type { FleetEvent, Millis, NodeId, Statement } from '../../protocol/index.ts'
import type { Vector } from './vector.ts'

// Limits on events that are waiting for their predecessors. Excess events are dropped, and anti-entropy fetches them
// again.
const MAX_WAITING = 4_096
const MAX_WAITING_BYTES = 16 * 1024 * 1024
const MAX_WAITING_PER_AUTHOR = 1_024

export interface Waiting {
  readonly event: Statement<FleetEvent>
  readonly since: Millis
  /** The neighbour that sent the event. */
  readonly peer: NodeId
  asked: number
}

/** The bounded set of events that wait for their predecessors. */
export interface WaitingEvents {
  /** The waiting events in order of arrival. */
  readonly arrivals: ReadonlySet<Waiting>
  /** The waiting events, keyed by author and then by seq. */
  readonly byAuthor: ReadonlyMap<NodeId, ReadonlyMap<number, Waiting>>
  /** Adds a waiting event. Returns false if there is no room for it. */
  add(now: Millis, event: Statement<FleetEvent>, peer: NodeId): boolean
  remove(waiting: Waiting): void
}

export function createWaitingEvents(vector: Vector): WaitingEvents {
  const arrivals = new Set<Waiting>()
  const byAuthor = new Map<NodeId, Map<number, Waiting>>()
  let bytes = 0

  const remove = (waiting: Waiting): void => {
    const { node, seq } = waiting.event.body
    if (!arrivals.delete(waiting)) return
    bytes -= waiting.event.bytes.byteLength
    const own = byAuthor.get(node)!
    own.delete(seq)
    if (own.size === 0) byAuthor.delete(node)
  }
  return {
    arrivals,
    byAuthor,
    remove,
    add(now, event, peer) {
      const { node, seq } = event.body
      const own = byAuthor.get(node) ?? new Map<number, Waiting>()
      const size = event.bytes.byteLength
      if (arrivals.size >= MAX_WAITING || bytes + size > MAX_WAITING_BYTES || own.size >= MAX_WAITING_PER_AUTHOR) {
        // Even if the buffer is full, accept the author's next event in sequence, since its later events depend on that
        // one. To make room, evict the author's newest waiting event, which will be fetched again.
        if (seq !== vector.floor(node) + 1) return false
        if (own.size > 0) remove(own.get(Math.max(...own.keys()))!)
      }
      const waiting = { event, since: now, peer, asked: 0 }
      arrivals.add(waiting)
      byAuthor.set(node, own.set(seq, waiting))
      bytes += size
      return true
    },
  }
}

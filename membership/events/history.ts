import { type FleetEvent, type Millis, millis, type NodeId, type Statement } from '../../protocol/index.ts'
import type { Have } from './frames.ts'
import { compareEvents, GAP_TIMEOUT_MS } from './order.ts'

/**
 * The event history that a new node learns from its first neighbour: each author's floor, and the events still buffered
 * for replay. A lying neighbour can hide events from this one node, but it is the node that the operator's invite
 * named.
 */
export interface History {
  readonly peer: NodeId
  readonly floors: Map<NodeId, number>
  readonly events: Statement<FleetEvent>[]
  /** The neighbour's whole vector has arrived. */
  complete: boolean
  readonly until: Millis
}

export const beginHistory = (now: Millis, peer: NodeId): History => ({
  peer,
  floors: new Map(),
  events: [],
  complete: false,
  until: millis(now + GAP_TIMEOUT_MS),
})

export function learn(history: History, entries: readonly Have[], last: boolean): void {
  for (const [node, upTo] of entries) history.floors.set(node, Math.max(upTo, history.floors.get(node) ?? 0))
  history.complete ||= last
}

/** The history's events in causal order, with each author's in seq order. */
export function inOrder(history: History): Statement<FleetEvent>[] {
  const newest = new Map<NodeId, number>()
  return history.events
    .sort((a, b) => compareEvents(a.body, b.body))
    .filter(({ body: { node, seq } }) => {
      if (seq <= (newest.get(node) ?? 0) || seq > (history.floors.get(node) ?? 0)) return false
      newest.set(node, seq)
      return true
    })
}

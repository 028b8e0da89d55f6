import type { NodeId } from '../../protocol/index.ts'
import { BUFFER, createBuffer, type Delivered, type EventBuffer, toBuffered } from './buffer.ts'
import { type CausalOrder, createCausalOrder } from './order.ts'
import type { EventsEffect, EventsMachineInit, EventsState, JournaledEffect } from './types.ts'

/** The events that this node has delivered, and those that it is delaying until earlier events arrive. */
export interface EventLog {
  readonly order: CausalOrder
  readonly buffer: EventBuffer
  /** Authors whose events are no longer accepted. */
  readonly revoked: Set<NodeId>
  /** The cursor of the newest event. */
  cursor(): number
}

export function createEventLog(init: EventsMachineInit, emit: (effect: EventsEffect) => void): EventLog {
  const buffer = createBuffer(init.bounds ?? BUFFER)
  for (const kept of init.kept) buffer.add(kept)
  let { cursor } = init.state
  const order = createCausalOrder(init.self, init.state, {
    deliver(statement, told) {
      cursor += 1
      const event: Delivered = { cursor, statement, told }
      buffer.add(toBuffered(event))
      emit({ type: 'deliver', event })
    },
    lost: (node, from, to) => emit({ type: 'lost', node, from, to }),
    without: ({ body: { node, seq } }, cause, at) => emit({ type: 'without', node, seq, cause, at }),
  })
  return { order, buffer, revoked: new Set(), cursor: () => cursor }
}

/** Rebuilds the event state from a snapshot and the journal records written after it. */
export function restore(self: NodeId, state: EventsState, since: readonly JournaledEffect[]): EventsState {
  const nothing = (): void => undefined
  const order = createCausalOrder(self, state, { deliver: nothing, lost: nothing, without: nothing })
  let { cursor, fresh } = state
  for (const item of since) {
    switch (item.type) {
      case 'deliver':
        cursor = item.event.cursor
        order.recall(item.event.statement)
        break
      case 'lost':
        order.skip(item.node, item.to)
        break
      case 'settled':
        fresh = false
        for (const [node, floor] of item.floors) order.skip(node, floor)
        break
      default:
        item satisfies never
    }
  }
  return { ...order.state(), cursor, fresh }
}

import type { NodeId } from '../../protocol/index.ts'
import { createCausalOrder } from './order.ts'
import type { EventsState, JournaledEffect } from './types.ts'

/** Rebuilds the machine's state from a snapshot and the journal records written after it. */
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

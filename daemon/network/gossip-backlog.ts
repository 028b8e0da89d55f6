import type { NodeId } from '../../protocol/index.ts'
import { inTurn } from '../base/turns.ts'

/** Bytes from one neighbour that may wait to be verified. Anti-entropy repairs the loss of more. */
const MAX_WAITING_BYTES = 4 * 1024 * 1024
/** A smaller message counts as this much, which also limits how many wait. */
const MIN_BYTES = 1_024

/** Verifies a message in its turn. Returns undefined, and drops it, if too much from that neighbour is waiting. */
export type GossipBacklog = <T>(from: NodeId, bytes: number, verify: () => T) => T | Promise<T> | undefined

export function createGossipBacklog(): GossipBacklog {
  const waiting = new Map<NodeId, number>()
  const count = (from: NodeId, bytes: number): void => {
    const total = (waiting.get(from) ?? 0) + bytes
    if (total > 0) waiting.set(from, total)
    else waiting.delete(from)
  }
  return (from, bytes, verify) => {
    const cost = Math.max(MIN_BYTES, bytes)
    if ((waiting.get(from) ?? 0) + cost > MAX_WAITING_BYTES) return undefined
    count(from, cost)
    return inTurn(() => {
      count(from, -cost)
      return verify()
    })
  }
}

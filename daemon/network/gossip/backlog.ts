import type { NodeId } from '../../../protocol/index.ts'
import { inTurn } from '../../base/turns.ts'

/**
 * The maximum total size of one neighbour's gossip messages that await verification. Further messages are dropped, and
 * anti-entropy recovers them.
 */
const MAX_WAITING_BYTES = 4 * 1024 * 1024
/** The minimum size charged for a message, which also limits the number of queued messages. */
const MIN_BYTES = 1_024

/** Queues a message for verification. If the sender's backlog is full, drops the message and returns undefined. */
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

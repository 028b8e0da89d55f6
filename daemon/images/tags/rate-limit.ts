import { type Millis, millis, type NodeId } from '../../../protocol/index.ts'

/** Burst size and refill rate of each node's bucket. An index for ten platforms takes twelve pushes. */
const BURST = 256
const PER_SECOND = 4
/** Buckets kept. A node whose bucket was evicted starts with a full one. */
const MAX_NODES = 1024

/** Rate-limits gossiped pushes per origin node, so that one node cannot keep the whole fleet writing to disk. */
export function createPushRateLimiter(): (node: NodeId, now: Millis) => boolean {
  const buckets = new Map<NodeId, { tokens: number; at: Millis }>()
  return (node, now) => {
    const { tokens, at } = buckets.get(node) ?? { tokens: BURST, at: now }
    const left = Math.min(BURST, tokens + (Math.max(0, now - at) / 1000) * PER_SECOND)
    if (left < 1) return false
    buckets.delete(node)
    if (buckets.size >= MAX_NODES) buckets.delete(buckets.keys().next().value as NodeId)
    buckets.set(node, { tokens: left - 1, at: millis(now) })
    return true
  }
}

import { createTokenBucket, type TokenBucket } from '../../membership/index.ts'
import { type Millis, type NodeId, setRecent, toFleetError } from '../../protocol/index.ts'
import type { GossipVerdict } from '../network/index.ts'

/**
 * Maps an error to a gossip verdict. A malformed or badly signed message is rejected, which penalizes the sender. Other
 * messages, such as one that needs a newer policy, are only ignored.
 */
export function verdictOf(error: unknown): GossipVerdict {
  const { code } = toFleetError(error)
  return code === 'corrupt' || code === 'too-large' || code === 'unauthorized' ? 'reject' : 'ignore'
}

/**
 * Rate limits messages by the node that wrote them. Only `rate.authors` recently seen nodes are tracked, and an evicted
 * node starts again with a full allowance.
 */
export function createAuthorRateLimiter(rate: Readonly<Record<'perSecond' | 'burst' | 'authors', number>>) {
  const buckets = new Map<NodeId, TokenBucket>()
  return (author: NodeId, now: Millis): boolean => {
    const bucket = buckets.get(author) ?? createTokenBucket(rate.perSecond, rate.burst)
    return setRecent(buckets, author, bucket, rate.authors).take(now, 1)
  }
}

// Checks that the messages of all peers pass, whatever they are about.
import type * as z from 'zod'
import { createTokenBucket, type TokenBucket } from '../../membership/index.ts'
import { check, decode, FleetError, LIMITS, type Millis, type NodeId, toFleetError } from '../../protocol/index.ts'
import type { GossipVerdict } from '../network/index.ts'

/** A parser that throws `corrupt` or `too-large`. Its errors quote nothing of the message, which may hold a secret. */
export function messageParser(what: string, maxBytes: number = LIMITS.rpcMessage, maxValues?: number) {
  return <T>(schema: z.ZodType<T>, bytes: Uint8Array): T => {
    const parsed = check(schema, decode(bytes, maxBytes, maxValues))
    if (!parsed.success) throw new FleetError('corrupt', `malformed ${what}`)
    return parsed.data
  }
}

/** Penalizes the sender for a malformed or badly signed message, but not for one that needs a newer policy. */
export function verdictOf(error: unknown): GossipVerdict {
  const { code } = toFleetError(error)
  return code === 'corrupt' || code === 'too-large' || code === 'unauthorized' ? 'reject' : 'ignore'
}

/** A token bucket for each of the most recent `authors`. One that was evicted starts with a full bucket. */
export function createAuthorRateLimiter(rate: Readonly<Record<'perSecond' | 'burst' | 'authors', number>>) {
  const buckets = new Map<NodeId, TokenBucket>()
  return (author: NodeId, now: Millis): boolean => {
    const bucket = buckets.get(author) ?? createTokenBucket(rate.perSecond, rate.burst)
    buckets.delete(author)
    if (buckets.size >= rate.authors) buckets.delete(buckets.keys().next().value!)
    buckets.set(author, bucket)
    return bucket.take(now, 1)
  }
}

import { createTokenBucket, type TokenBucket } from '../../../membership/index.ts'
import type { Millis } from '../../../protocol/index.ts'
import { setRecent } from '../../../protocol/index.ts'
import { clientKeyOf } from '../../base/client-key.ts'
import { isLoopback } from '../../network/addresses/address.ts'

export interface DnsRateLimits {
  /** The rate and burst of queries for each client. */
  readonly each: { readonly perSecond: number; readonly burst: number }
  /** The rate and burst for all clients together. */
  readonly all: { readonly perSecond: number; readonly burst: number }
  /** How many clients are tracked. Beyond that, the least recently seen one is evicted. */
  readonly maxClients: number
}

/**
 * Limits queries per client and in total, so that one client cannot starve the others. Loopback clients are exempt from
 * the per-client limit: a local resolver queries on behalf of the whole host, and local users are already trusted.
 */
export function createRateLimiter({ each, all, maxClients }: DnsRateLimits): {
  take(now: Millis, address: string): boolean
} {
  const total = createTokenBucket(all.perSecond, all.burst)
  const buckets = new Map<string, TokenBucket>()

  const bucketOf = (client: string): TokenBucket => {
    const found = buckets.get(client) ?? createTokenBucket(each.perSecond, each.burst)
    return setRecent(buckets, client, found, maxClients)
  }

  return {
    take(now, address) {
      // Check the client's own limit first, so that its rejected queries do not count against the shared limit.
      if (!isLoopback(address) && !bucketOf(clientKeyOf(address)).take(now, 1)) return false
      return total.take(now, 1)
    },
  }
}

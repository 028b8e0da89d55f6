import type { Millis } from '../../protocol/index.ts'
import { createTokenBucket } from '../token-bucket.ts'

// Per-author rate limits. The author's node delays events that exceed the limits. Other nodes do not gossip such
// events, and fetch them by anti-entropy at their own pace instead. So an event storm slows down its author first.

const EVENTS_PER_SECOND = 1_000
const BURST_EVENTS = 2_000
const BYTES_PER_SECOND = 8 * 1024 * 1024
const BURST_BYTES = 16 * 1024 * 1024

/** The rate limiter for one author's events. */
export interface EventRateLimiter {
  take(now: Millis, bytes: number): boolean
  readyAt(now: Millis, bytes: number): number
}

/**
 * Creates a limiter whose limits are multiplied by `share`. An author uses a lower rate than its peers accept, to allow
 * for clock differences.
 */
export function createEventRateLimiter(share = 1): EventRateLimiter {
  const events = createTokenBucket(share * EVENTS_PER_SECOND, share * BURST_EVENTS)
  const bytes = createTokenBucket(share * BYTES_PER_SECOND, share * BURST_BYTES)
  return {
    take: (now, size) => events.readyAt(now, 1) <= now && bytes.take(now, size) && events.take(now, 1),
    readyAt: (now, size) => Math.max(events.readyAt(now, 1), bytes.readyAt(now, size)),
  }
}

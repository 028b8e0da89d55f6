import type { Millis } from '../../protocol/index.ts'
import { createTokenBucket } from '../token-bucket.ts'

// Per-author rate limits. The author's own node delays events beyond them. Other nodes do not gossip the excess, and
// fetch it by anti-entropy at their own speed. So an event storm slows its author first.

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
 * Creates a limiter scaled by `share`. Authors use a lower rate than their peers accept, to tolerate clock differences.
 */
export function createEventRateLimiter(share = 1): EventRateLimiter {
  const events = createTokenBucket(share * EVENTS_PER_SECOND, share * BURST_EVENTS)
  const bytes = createTokenBucket(share * BYTES_PER_SECOND, share * BURST_BYTES)
  return {
    take: (now, size) => events.readyAt(now, 1) <= now && bytes.take(now, size) && events.take(now, 1),
    readyAt: (now, size) => Math.max(events.readyAt(now, 1), bytes.readyAt(now, size)),
  }
}

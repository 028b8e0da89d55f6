import type { Millis } from '../../protocol/index.ts'
import { createTokenBucket } from '../token-bucket.ts'

// Rate limits for each node that fires events. A node delays its own events when they exceed the limits. If peers still
// receive excess events, they do not gossip them, but fetch them later through anti-entropy. An event storm therefore
// slows down its source first.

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
 * Creates a limiter whose limits are multiplied by `share`. A node uses a `share` below 1 for the events that it fires,
 * so that it stays within its peers' limits even if their clocks differ.
 */
export function createEventRateLimiter(share = 1): EventRateLimiter {
  const events = createTokenBucket(share * EVENTS_PER_SECOND, share * BURST_EVENTS)
  const bytes = createTokenBucket(share * BYTES_PER_SECOND, share * BURST_BYTES)
  return {
    take: (now, size) => events.readyAt(now, 1) <= now && bytes.take(now, size) && events.take(now, 1),
    readyAt: (now, size) => Math.max(events.readyAt(now, 1), bytes.readyAt(now, size)),
  }
}

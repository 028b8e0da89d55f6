import type { Random } from '../random.ts'

/** An exponential backoff, in milliseconds. */
export interface Backoff {
  readonly first: number
  /** The longest delay. */
  readonly last: number
  /** How much longer each delay is than the one before. The default is 2. */
  readonly factor?: number
}

/** The delay that follows `earlier` delays, so `first` if there were none. */
export function backoffMs({ first, last, factor = 2 }: Backoff, earlier: number): number {
  // The power overflows to infinity, and zero times infinity is NaN.
  return first === 0 ? 0 : Math.min(last, first * factor ** earlier)
}

/**
 * A random 50 to 100% of a delay, so that hosts that fail together do not retry together ("equal jitter", M. Brooker,
 * Exponential Backoff And Jitter, 2015).
 */
export const withJitter = (delayMs: number, random: Random): number =>
  delayMs / 2 + random.int(Math.ceil(delayMs / 2) + 1)

import type { Millis } from '../protocol/index.ts'

/** A token bucket that holds up to `burst` tokens and gains `rate` per second. */
export interface TokenBucket {
  /** Takes `amount` tokens (at most `burst`). If too few are available, takes none and returns false. */
  take(now: Millis, amount: number): boolean
  /** When `amount` tokens will be available. */
  readyAt(now: Millis, amount: number): number
}

export function createTokenBucket(rate: number, burst: number): TokenBucket {
  // Count in thousandths of a token, so that each millisecond adds a whole number and nothing is lost to rounding.
  let level = burst * 1_000
  let at = 0
  const fill = (now: Millis): void => {
    if (now > at) level = Math.min(burst * 1_000, level + (now - at) * rate)
    at = Math.max(at, now)
  }
  return {
    take(now, amount) {
      fill(now)
      if (level < amount * 1_000) return false
      level -= amount * 1_000
      return true
    },
    readyAt(now, amount) {
      fill(now)
      const lacking = Math.min(amount, burst) * 1_000 - level
      // Round the wait up before adding it. Otherwise a tiny wait would be lost to floating-point precision, and the
      // caller would spin.
      return lacking <= 0 ? now : Math.ceil(now) + Math.ceil(lacking / rate)
    },
  }
}

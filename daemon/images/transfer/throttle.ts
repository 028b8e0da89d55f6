import type { Millis, NodeId } from '../../../protocol/index.ts'
import {
  type BudgetTracker,
  type ByteBudget,
  createRateLimiter,
  type RateLimiter,
  type RateLimits,
} from '../../../rollout/index.ts'
import { payloadOf, wireSize } from './overhead.ts'

/** Interval at which bandwidth is shared out among waiting transfers. */
const TICK_MS = 25

/** The limits for one direction of traffic: upload or download. */
export interface ThrottleLimits extends RateLimits {
  /** The budget for cross-zone traffic, in both directions together. */
  readonly budget: ByteBudget | undefined
}

export interface ThrottleInit {
  /** This node's zone. Traffic with any other zone counts against the budget. */
  readonly zone: () => string
  readonly zoneOf: (peer: NodeId) => string
  /** Returns the current limits. Called on each use, so that a config reload takes effect at once. */
  readonly limits: () => ThrottleLimits
  readonly tracker: BudgetTracker
  /** Unix time in milliseconds, from a clock that does not jump. */
  readonly now: () => Millis
}

/** Rate-limits one direction of traffic, and shares the bandwidth fairly among peers. */
export interface Throttle {
  /** Whether any limit applies to traffic with this peer. */
  limits(peer: NodeId): boolean
  /**
   * Waits until the limits allow some or all of `bytes`, including network overhead, and returns the number of bytes
   * allowed. Rejects with the signal's reason when aborted.
   */
  take(peer: NodeId, bytes: number, signal: AbortSignal): Promise<number>
  /** Reports the arrival of bytes that `take` allowed, so that a late burst is followed by a pause. */
  received(peer: NodeId, bytes: number): void
  /** Credits the budget for bytes that were granted but will never be transferred. */
  refund(peer: NodeId, bytes: number): void
}

interface Waiting {
  readonly peer: NodeId
  /** Bytes wanted, including network overhead. */
  readonly bytes: number
  readonly give: (bytes: number) => void
}

export function createThrottle(init: ThrottleInit): Throttle {
  const limiter: RateLimiter = createRateLimiter()
  /**
   * The transfers waiting for bandwidth, in arrival order. A transfer that needs more after its turn rejoins at the
   * back.
   */
  const waiting = new Set<Waiting>()
  let timer: NodeJS.Timeout | undefined

  const isMetered = (peer: NodeId): boolean => init.zoneOf(peer) !== init.zone()
  const isLimited = (peer: NodeId): boolean => {
    const { total, zones, budget } = init.limits()
    if (total !== undefined) return true
    // This runs for every chunk, so look up the peer's zone only if there are zone limits.
    for (const _ in zones) if (zones[init.zoneOf(peer)] !== undefined) return true
    return budget !== undefined && isMetered(peer)
  }
  const share = (): void => {
    const limits = init.limits()
    const wants = [...waiting].map(each => ({
      id: each,
      zone: init.zoneOf(each.peer),
      metered: isMetered(each.peer),
      bytes: each.bytes,
    }))
    const left = init.tracker.left(limits.budget, init.now())
    for (const [each, bytes] of limiter.allot(init.now(), limits, wants, left)) {
      if (isMetered(each.peer)) init.tracker.spend(bytes)
      waiting.delete(each)
      each.give(bytes)
    }
    if (waiting.size > 0) return
    clearInterval(timer)
    timer = undefined
  }

  return {
    limits: isLimited,
    received(peer, bytes) {
      if (isLimited(peer)) limiter.received(init.now(), init.limits(), init.zoneOf(peer), wireSize(bytes))
    },
    refund(peer, bytes) {
      if (isLimited(peer) && isMetered(peer)) init.tracker.refund(bytes)
    },
    take(peer, bytes, signal) {
      if (!isLimited(peer)) return Promise.resolve(bytes)
      return new Promise((resolve, reject) => {
        if (signal.aborted) return reject(signal.reason)
        const aborted = (): void => {
          waiting.delete(mine)
          reject(signal.reason)
        }
        const mine: Waiting = {
          peer,
          bytes: wireSize(bytes),
          give(given) {
            signal.removeEventListener('abort', aborted)
            resolve(Math.min(bytes, Math.max(1, payloadOf(given))))
          },
        }
        signal.addEventListener('abort', aborted, { once: true })
        waiting.add(mine)
        // Serve at once if no other transfer is waiting. Always waiting for the timer would allow only one small
        // request per tick.
        if (timer === undefined) share()
        if (waiting.size > 0) timer ??= setInterval(share, TICK_MS)
      })
    },
  }
}

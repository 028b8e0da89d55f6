import type { Millis } from '../../protocol/index.ts'

/** Rate limits for one direction, in bytes per second. An absent limit means unlimited. */
export interface RateLimits {
  readonly total?: number | undefined
  /** Limits on the traffic with each zone, by zone name. */
  readonly zones: Readonly<Record<string, number>>
}

/** Bytes allowed on a metered link per `window` milliseconds. Windows are aligned to the Unix epoch. */
export interface ByteBudget {
  readonly bytes: number
  readonly window: number
}

/** A transfer that is waiting for bandwidth. */
export interface BandwidthRequest<Id> {
  readonly id: Id
  readonly zone: string
  /** Whether the transfer counts against the byte budget for metered links. */
  readonly metered: boolean
  readonly bytes: number
}

/**
 * A token bucket holds this many seconds of traffic, plus QUANTUM_BYTES. This keeps the traffic in any one second below
 * 1.1 times the limit.
 */
const BURST_SECONDS = 0.04
/** Received data may bunch up by this many seconds of traffic before it delays further grants. */
const JITTER_SECONDS = 0.06
/**
 * The minimum number of bytes granted to a transfer, unless it asks for less. Smaller grants are not worth a message.
 * This amount stays within the 10% burst tolerance even at LIMITS.lowestRate.
 */
const QUANTUM_BYTES = 512

/** The used part of a budget, in the form that is persisted. */
export interface Spending {
  /** The budget period in which the bytes were used, as the number of periods since the Unix epoch. */
  readonly window: number
  readonly bytes: number
}

/** Tracks the use of a byte budget that uploads and downloads share. */
export interface BudgetTracker {
  /** The bytes left in the current window. Infinite without a budget. */
  left(budget: ByteBudget | undefined, now: Millis): number
  spend(bytes: number): void
  /** Takes back bytes that were spent in advance and not used. */
  refund(bytes: number): void
  spent(): Spending
}

/** Creates a tracker. `before` is the usage that was persisted before the daemon restarted. */
export function createBudgetTracker(before: Spending = { window: -1, bytes: 0 }): BudgetTracker {
  let { window, bytes } = before
  return {
    left(budget, now) {
      if (budget === undefined) return Number.POSITIVE_INFINITY
      const current = Math.floor(now / budget.window)
      if (current !== window) {
        window = current
        bytes = 0
      }
      return Math.max(0, budget.bytes - bytes)
    },
    spend(more) {
      bytes += more
    },
    refund(unused) {
      bytes = Math.max(0, bytes - unused)
    },
    spent: () => ({ window, bytes }),
  }
}

/** Shares the bandwidth of one direction among waiting transfers. */
export interface RateLimiter {
  /**
   * Returns the number of bytes that each of `wants` may transfer now, with max-min fairness. Within any second the
   * total stays below 1.1 times each limit. `left` is the remaining budget for metered transfers.
   */
  allot<Id>(now: Millis, limits: RateLimits, wants: readonly BandwidthRequest<Id>[], left: number): Map<Id, number>
  /**
   * Reports the arrival of bytes that were allotted earlier. A sender that has paused sends its whole backlog at once,
   * so whatever arrives faster than a limit is deducted from later grants.
   */
  received(now: Millis, limits: RateLimits, zone: string, bytes: number): void
}

interface Bucket {
  /** The bytes that may be granted. Negative after a burst of received data. */
  tokens: number
  /** The bytes that may arrive without counting as a burst. */
  slack: number
  at: Millis
}

/** Uses one token bucket for the total and one per limited zone. A changed limit applies from the next call. */
export function createRateLimiter(): RateLimiter {
  const buckets = new Map<string, Bucket>()
  const total = Symbol('total') as unknown as string

  const filled = (name: string, rate: number, now: Millis): Bucket => {
    const most = QUANTUM_BYTES + rate * BURST_SECONDS
    let bucket = buckets.get(name)
    if (bucket === undefined) {
      bucket = { tokens: 0, slack: 0, at: now }
      buckets.set(name, bucket)
    }
    const passed = Math.max(0, now - bucket.at) / 1000
    bucket.tokens = Math.min(most, bucket.tokens + passed * rate)
    bucket.slack = Math.min(QUANTUM_BYTES + rate * JITTER_SECONDS, bucket.slack + passed * rate)
    bucket.at = now
    return bucket
  }

  const charge = (name: string, rate: number | undefined, now: Millis, bytes: number): void => {
    if (rate === undefined) return
    const bucket = filled(name, rate, now)
    // Cap the debt at one second, or a peer that ignores its credit could stall every other transfer.
    bucket.tokens = Math.max(-rate, bucket.tokens - Math.max(0, bytes - bucket.slack))
    bucket.slack = Math.max(0, bucket.slack - bytes)
  }

  return {
    received(now, limits, zone, bytes) {
      charge(total, limits.total, now, bytes)
      if (Object.hasOwn(limits.zones, zone)) charge(`zone ${zone}`, limits.zones[zone], now, bytes)
    },
    allot(now, limits, wants, left) {
      const given = new Map<(typeof wants)[number]['id'], number>()
      const all = limits.total === undefined ? undefined : filled(total, limits.total, now)
      const ofZone = new Map(
        Object.entries(limits.zones).map(([zone, rate]) => [zone, filled(`zone ${zone}`, rate, now)]),
      )
      for (const name of buckets.keys())
        if (name === total ? all === undefined : !ofZone.has(name.slice('zone '.length))) buckets.delete(name)

      let budget = left
      const roomFor = ({ zone, metered }: BandwidthRequest<unknown>): number =>
        Math.floor(
          Math.min(
            all?.tokens ?? Number.POSITIVE_INFINITY,
            ofZone.get(zone)?.tokens ?? Number.POSITIVE_INFINITY,
            metered ? budget : Number.POSITIVE_INFINITY,
          ),
        )
      const give = (want: BandwidthRequest<unknown>, bytes: number): void => {
        if (all !== undefined) all.tokens -= bytes
        const bucket = ofZone.get(want.zone)
        if (bucket !== undefined) bucket.tokens -= bytes
        if (want.metered) budget -= bytes
      }
      // Hand out equal shares, then redistribute what is left, until no transfer can get another QUANTUM_BYTES.
      let open = wants.filter(({ bytes }) => bytes > 0)
      while (open.length > 0) {
        const still: typeof open = []
        for (const [at, want] of open.entries()) {
          const had = given.get(want.id) ?? 0
          const lacks = want.bytes - had
          const room = roomFor(want)
          const least = Math.min(lacks, QUANTUM_BYTES)
          if (room < least) continue
          const share = Math.min(lacks, Math.max(least, Math.floor(room / (open.length - at))))
          give(want, share)
          given.set(want.id, had + share)
          if (share < lacks) still.push(want)
        }
        if (still.length === open.length && still.every(want => roomFor(want) < QUANTUM_BYTES)) break
        open = still
      }
      return given
    },
  }
}

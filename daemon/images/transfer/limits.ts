import type { Logger } from 'pino'
import * as z from 'zod'
import { decode, encode, type Millis, type NodeId } from '../../../protocol/index.ts'
import { type BudgetTracker, type ByteBudget, createBudgetTracker, type Spending } from '../../../rollout/index.ts'
import type { Database } from '../../base/state/index.ts'
import { createThrottle, type Throttle } from './throttle.ts'

/** The settings that limit chunk traffic. Rates are in bytes per second. */
export interface TrafficLimits {
  readonly uploadLimit?: number | undefined
  readonly downloadLimit?: number | undefined
  readonly zoneUploadLimit: Readonly<Record<string, number>>
  readonly zoneDownloadLimit: Readonly<Record<string, number>>
  readonly zoneBudget?: ByteBudget | undefined
}

/** The upload and download throttles, which share one byte budget. */
export interface Throttles {
  readonly up: Throttle
  readonly down: Throttle
}

/** The database key that stores how much of the cross-zone traffic budget has been used. */
const KEY = 'zone-budget'
/**
 * The fraction of the byte budget that is recorded on disk as spent in advance. After a crash, the node may forfeit
 * this much of its budget, but never exceeds the budget.
 */
const WRITE_AHEAD_SHARE = 1 / 64

const spendingSchema = z.tuple([z.number().int(), z.number().int().min(0)])

export async function createThrottles(init: {
  readonly db: Pick<Database, 'get' | 'put'>
  /** Returns the current limits. Called on each use, so that a config reload takes effect at once. */
  readonly limits: () => TrafficLimits
  readonly zone: () => string
  readonly zoneOf: (peer: NodeId) => string
  readonly now: () => Millis
  readonly log: Logger
}): Promise<Throttles> {
  const { zone, zoneOf, now } = init
  const bytes = await init.db.get(KEY)
  const tracker = persistentTracker(bytes === undefined ? undefined : spendingOf(bytes), init)
  const both = { zone, zoneOf, now, tracker }
  return {
    up: createThrottle({
      ...both,
      limits() {
        const { uploadLimit, zoneUploadLimit, zoneBudget } = init.limits()
        return { total: uploadLimit, zones: zoneUploadLimit, budget: zoneBudget }
      },
    }),
    down: createThrottle({
      ...both,
      limits() {
        const { downloadLimit, zoneDownloadLimit, zoneBudget } = init.limits()
        return { total: downloadLimit, zones: zoneDownloadLimit, budget: zoneBudget }
      },
    }),
  }
}

/**
 * Decodes the saved number of bytes spent from the cross-zone traffic budget. A damaged record counts as nothing spent.
 */
function spendingOf(value: Uint8Array): Spending | undefined {
  try {
    const [window, bytes] = spendingSchema.parse(decode(value, 256))
    return { window, bytes }
  } catch {
    return undefined
  }
}

/**
 * Tracks how much of the cross-zone traffic budget is used, and saves that to disk. The saved figure runs ahead by
 * WRITE_AHEAD_SHARE of the budget, so that a crash does not cause overspending.
 */
function persistentTracker(
  before: Spending | undefined,
  { db, limits, log }: { db: Pick<Database, 'put'>; limits: () => TrafficLimits; log: Logger },
): BudgetTracker {
  const tracker = createBudgetTracker(before)
  let written: Spending = before ?? { window: -1, bytes: 0 }
  const save = (): void => {
    const budget = limits().zoneBudget
    if (budget === undefined) return
    const spent = tracker.spent()
    written = { window: spent.window, bytes: Math.ceil(spent.bytes + budget.bytes * WRITE_AHEAD_SHARE) }
    db.put(KEY, encode([written.window, written.bytes])).catch(error =>
      log.error(
        { err: error },
        'failed to save how much of the cross-zone traffic budget (--zone-budget) has been used',
      ),
    )
  }
  return {
    ...tracker,
    spend(bytes) {
      tracker.spend(bytes)
      const spent = tracker.spent()
      if (spent.window !== written.window || spent.bytes > written.bytes) save()
    },
    refund(bytes) {
      tracker.refund(bytes)
      save()
    },
  }
}

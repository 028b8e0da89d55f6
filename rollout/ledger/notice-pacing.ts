import { takesBatches } from './batch.ts'
import { appsOf } from './read.ts'
import type { LedgerValue } from './value.ts'

/** What hosts must hear of at once: everything that changes whether or what they may update. */
const stagesIn = (value: LedgerValue): string =>
  JSON.stringify([
    [value.epoch, value.successors, value.generation, value.fenced.length],
    appsOf(value).map(({ phase, wave, assignment }) => [phase, wave, assignment]),
  ])

const SPACING_MS = { perPermit: 200, most: 4_000 }
/** Waiting hosts are woken at once when this share of the permits has become free. */
const FREED_SHARE = 1 / 4

/** The longest time for which a write stays unannounced while so many permits are held. */
export const noticeSpacingMs = (permits: number): number =>
  Math.min(SPACING_MS.most, SPACING_MS.perPermit * Math.max(0, permits - 1))

/** How long after the notice of `last` a voter gossips `value`. One notice covers all the writes in between. */
export function noticeDelayMs(last: LedgerValue, value: LedgerValue): number {
  if (!takesBatches(value) || stagesIn(last) !== stagesIn(value)) return 0
  const held = last.permits.length + value.nextToken - last.nextToken
  const freed = held - value.permits.length
  return freed >= FREED_SHARE * held ? 0 : noticeSpacingMs(held)
}

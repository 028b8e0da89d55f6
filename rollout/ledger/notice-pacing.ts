import { noticeSpacingMs, takesBatches } from './batch.ts'
import { appsOf } from './read.ts'
import type { LedgerValue } from './value.ts'

/** What hosts must hear of at once: everything that changes whether or what they may update. */
const stagesIn = (value: LedgerValue): string =>
  JSON.stringify([
    [value.epoch, value.successors, value.generation, value.fenced.length],
    appsOf(value).map(({ phase, wave, assignment }) => [phase, wave, assignment]),
  ])

/** How long after the notice of `last` a voter gossips `value`. One notice covers all the writes in between. */
export const noticeDelayMs = (last: LedgerValue, value: LedgerValue): number =>
  takesBatches(value) && stagesIn(last) === stagesIn(value) ? noticeSpacingMs(value.permits.length) : 0

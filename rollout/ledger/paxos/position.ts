import type { LedgerValue } from '../state/value.ts'

/** A value's position in the history of its ledger. */
export type Position = Pick<LedgerValue, 'epoch' | 'version'>

export const isNewer = (a: Position, b: Position): boolean =>
  a.epoch !== b.epoch ? a.epoch > b.epoch : a.version > b.version

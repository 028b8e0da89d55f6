import type { Millis, Plan, Statement } from '../../protocol/index.ts'
import { countSettled } from './stages.ts'
import type { HistoryEntry, LedgerValue } from './value.ts'

/** How many generations a ledger remembers. The oldest is dropped first. */
export const MAX_HISTORY = 16
/** Characters kept of a finished generation's reason. */
const MAX_REASON = 200

/** The history after `plan` starts: closes the previous generation's entry and appends a new one. */
export function appendHistory(value: LedgerValue, plan: Statement<Plan>, now: Millis): readonly HistoryEntry[] {
  const { generation, layer, image, version } = plan.body
  const before = value.history.map(past => (past.end === null ? { ...past, end: endOf(value) } : past))
  const next: HistoryEntry = { generation, plan: plan.id, layer, image, version, since: now, end: null }
  return [...before, next].slice(-MAX_HISTORY)
}

/** Summarizes the latest generation for its history entry. */
export function endOf(value: LedgerValue): NonNullable<HistoryEntry['end']> {
  const { ok, failed } = countSettled(value)
  return { phase: value.phase, reason: value.reason.slice(0, MAX_REASON), ok, failed, at: value.progressAt }
}

import * as z from 'zod'
import { LIMITS } from '../limits.ts'
import type { StatementKind } from '../statement.ts'
import { bytes, counter, label } from './fields.ts'

/**
 * Gossips a ledger value that a node has read or written, for status and to wake waiting nodes. It may be stale, so it
 * never authorizes anything.
 */
export const noticeSchema = z.object({
  group: label,
  /** Orders notices of one group: epoch first, then version. */
  epoch: counter,
  version: counter,
  /** The encoded ledger value. */
  value: bytes(LIMITS.ledgerValue),
})
export type Notice = z.infer<typeof noticeSchema>
export const NOTICE: StatementKind<Notice> = {
  domain: 'fleetd/notice/1',
  schema: noticeSchema,
  maxBytes: LIMITS.ledgerValue + 1024,
}

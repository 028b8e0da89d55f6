import * as z from 'zod'
import { BASE_ID_BYTES } from '../byte-delta.ts'
import { LIMITS } from '../limits.ts'
import type { StatementKind } from '../statement.ts'
import { bytes, counter, label } from './fields.ts'

/**
 * A gossiped copy of a ledger value that a node has read or written. Other nodes use it to show status and to wake up
 * if they are waiting for a ledger change. The value may be stale, so it never authorizes anything.
 */
export const noticeSchema = z.object({
  group: label,
  /** A group's notices are sorted by `epoch`, then by `version`. */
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

/** The maximum size of the delta in an announcement. It keeps the whole announcement below 2,000 bytes. */
export const MAX_ANNOUNCED_DELTA_BYTES = 1_400

/**
 * Gossips a ledger notice as a delta against an earlier notice. It is signed by the node that signed the new notice.
 */
export const announcementSchema = z.object({
  group: label,
  epoch: counter,
  version: counter,
  /**
   * The ids (`baseIdOf`) of the new notice and of the notice that the delta applies to. If `base` is null, the delta
   * applies to an empty message.
   */
  notice: bytes(BASE_ID_BYTES),
  base: bytes(BASE_ID_BYTES).nullable(),
  /**
   * Null if the delta is too large. The receiver then fetches the notice from the peer that relayed the announcement.
   */
  delta: bytes(MAX_ANNOUNCED_DELTA_BYTES).nullable(),
})
export type Announcement = z.infer<typeof announcementSchema>
export const ANNOUNCEMENT: StatementKind<Announcement> = {
  domain: 'fleetd/announcement/1',
  schema: announcementSchema,
  maxBytes: 2_048,
}

import * as z from 'zod'
import { BASE_ID_BYTES } from '../byte-delta.ts'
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

/** The largest delta in an announcement, which keeps that below 2,000 bytes. */
export const MAX_ANNOUNCED_DELTA_BYTES = 1_400

/** Gossips a notice as its difference from an earlier one. It is signed by the same node as the notice. */
export const announcementSchema = z.object({
  group: label,
  epoch: counter,
  version: counter,
  /** `baseIdOf` the notice's envelope, and of the one that the delta applies to. Null stands for no bytes. */
  notice: bytes(BASE_ID_BYTES),
  base: bytes(BASE_ID_BYTES).nullable(),
  /** Null if it is too large. A node then asks the neighbour that passed the announcement on. */
  delta: bytes(MAX_ANNOUNCED_DELTA_BYTES).nullable(),
})
export type Announcement = z.infer<typeof announcementSchema>
export const ANNOUNCEMENT: StatementKind<Announcement> = {
  domain: 'fleetd/announcement/1',
  schema: announcementSchema,
  maxBytes: 2_048,
}

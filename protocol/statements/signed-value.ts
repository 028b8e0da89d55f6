import * as z from 'zod'
import { BASE_ID_BYTES } from '../codec/byte-delta.ts'
import { LIMITS } from '../limits.ts'
import { bytes, counter, label } from './fields.ts'
import type { StatementKind } from './statement.ts'

/**
 * A gossiped copy of a ledger value that a node has read or written. Other nodes use it to show status and to wake up
 * if they are waiting for a ledger change. The value may be stale, so it never authorizes anything.
 */
export const signedValueSchema = z.object({
  group: label,
  /** Of two values of a group's ledger, the newer one has the higher `epoch`, or else the higher `version`. */
  epoch: counter,
  version: counter,
  /** The encoded ledger value. */
  value: bytes(LIMITS.ledgerValue),
})
export type SignedValueBody = z.infer<typeof signedValueSchema>
export const SIGNED_VALUE: StatementKind<SignedValueBody> = {
  domain: 'fleetd/notice/1',
  schema: signedValueSchema,
  maxBytes: LIMITS.ledgerValue + 1024,
}

/**
 * The maximum size of a gossiped delta between two ledger values. It keeps the whole signed message below 2,000 bytes.
 */
export const MAX_ANNOUNCED_DELTA_BYTES = 1_400

/** A gossip message that carries a signed value as a delta against an earlier one. The same node signs both. */
export const announcementSchema = z.object({
  group: label,
  epoch: counter,
  version: counter,
  /** The id (`baseIdOf`) of the new signed value. */
  notice: bytes(BASE_ID_BYTES),
  /** The id of the signed value that `delta` applies to. If null, it applies to an empty message. */
  base: bytes(BASE_ID_BYTES).nullable(),
  /**
   * The new signed ledger value, encoded as changes to `base`. Null if too large, in which case the receiver fetches
   * the whole value from the peer that relayed this message.
   */
  delta: bytes(MAX_ANNOUNCED_DELTA_BYTES).nullable(),
})
export type Announcement = z.infer<typeof announcementSchema>
export const ANNOUNCEMENT: StatementKind<Announcement> = {
  domain: 'fleetd/announcement/1',
  schema: announcementSchema,
  maxBytes: 2_048,
}

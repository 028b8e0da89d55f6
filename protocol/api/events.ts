import * as z from 'zod'
import { LIMITS } from '../limits.ts'
import { eventName } from '../statements/event.ts'
import { counter, nodeId, time } from '../statements/fields.ts'

/** Unpadded base64url, possibly empty. */
const payload = z
  .string()
  .max(Math.ceil((LIMITS.eventPayload * 4) / 3), `may be at most ${LIMITS.eventPayload} bytes`)
  .regex(/^[A-Za-z0-9_-]*$/, 'expected base64url')

export const fireSchema = z.strictObject({
  name: eventName,
  payload: payload.default('').transform(text => new Uint8Array(Buffer.from(text, 'base64url'))),
  /** Consumers may skip this event if another with the same name follows soon. */
  coalesce: z.boolean().default(false),
})
export const firedSchema = z.object({
  author: nodeId,
  /**
   * The event's sequence number on the node that fired it, starting at 1. Together, `author` and `seq` identify the
   * event across the fleet.
   */
  seq: counter,
  ltime: counter,
  /** The event's position in this node's event log. Pass it as `since` to resume. */
  cursor: counter,
})

export const eventsQuerySchema = z.strictObject({
  /** Return only events after this cursor. Defaults to all retained events. */
  since: z
    .string()
    .regex(/^\d{1,15}$/, 'expected a cursor')
    .transform(Number)
    .optional(),
  follow: z
    .enum(['true', 'false'])
    .default('false')
    .transform(text => text === 'true'),
})
export const eventViewSchema = firedSchema.extend({
  /** The name of the node that fired the event, or its id if that node is no longer a member. */
  authorName: z.string(),
  name: eventName,
  /** The event's payload, encoded as base64url. */
  payload,
  coalesce: z.boolean(),
  /** When the event was fired, by the wall clock of the node that fired it. */
  at: time,
})
export type EventView = z.infer<typeof eventViewSchema>
/** An `EventView` with the payload as bytes. */
export type EventRecord = Omit<EventView, 'payload'> & { readonly payload: Uint8Array }

/** The cursor of the last event sent, or the requested cursor if there was none. */
export const eventsEndSchema = z.object({ cursor: counter })

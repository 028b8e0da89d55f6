import * as z from 'zod'
import { LIMITS } from '../limits.ts'
import { bytes, counter, nodeId } from './fields.ts'
import type { StatementKind } from './statement.ts'

/**
 * A user event's name. It may not contain control characters, because handlers receive the name in an environment
 * variable.
 */
export const eventName = z
  .string()
  .min(1)
  .max(LIMITS.eventName)
  .regex(/^[^\p{Cc}]+$/u, 'expected a name without control characters')

/** An event's sequence number. Each node numbers the events that it fires, starting at 1. */
const seq = counter.min(1)

/**
 * A user event, identified by `(node, seq)`. `ltime` is its Lamport time. Delivery is causal: an event waits for the
 * previous event from `node` and for the events listed in `after`. It therefore follows every event that `node` had
 * delivered before firing it.
 */
export const eventSchema = z.object({
  node: nodeId,
  seq,
  ltime: counter,
  name: eventName,
  payload: bytes(LIMITS.eventPayload),
  /** If true, consumers that coalesce events may skip this event when another of the same name follows soon. */
  coalesce: z.boolean(),
  /** The event's direct causal predecessors: the latest events that `node` had delivered when it fired this one. */
  after: z
    .array(z.tuple([nodeId, seq]))
    .max(LIMITS.eventAfter)
    .readonly(),
})
export type FleetEvent = z.infer<typeof eventSchema>
export const EVENT: StatementKind<FleetEvent> = {
  domain: 'fleetd/event/1',
  schema: eventSchema,
  maxBytes: LIMITS.event,
}

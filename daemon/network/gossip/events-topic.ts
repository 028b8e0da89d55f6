import * as z from 'zod'
import { decode, encode, LIMITS, openEnum } from '../../../protocol/index.ts'
import type { GossipVerdict } from '../network.ts'

/** The kinds of signed statement that are published on the `events` topic. */
export type EventsKind = 'event' | 'query' | 'answer' | 'push' | 'audit'
export type EventsHandlers = { readonly [K in EventsKind]?: ((statement: Uint8Array) => GossipVerdict) | undefined }

const schema = z.tuple([
  openEnum(z.enum(['event', 'query', 'answer', 'push', 'audit'])),
  z.custom<Uint8Array>(value => value instanceof Uint8Array),
])

export const encodeEvents = (kind: EventsKind, statement: Uint8Array): Uint8Array => encode([kind, statement])

/** Throws if the message is malformed. */
export const eventsKindOf = (message: Uint8Array): EventsKind => schema.parse(decode(message, LIMITS.gossip))[0]

/** Dispatches a gossiped message by kind. A malformed one lowers its sender's score; an unhandled kind does not. */
export function dispatchEvents(message: Uint8Array, takers: EventsHandlers): GossipVerdict {
  let kind: EventsKind
  let statement: Uint8Array
  try {
    ;[kind, statement] = schema.parse(decode(message, LIMITS.gossip))
  } catch {
    return 'reject'
  }
  return (Object.hasOwn(takers, kind) ? takers[kind]?.(statement) : undefined) ?? 'ignore'
}

import * as z from 'zod'
import { check, decode, encode, FleetError, issueText, LIMITS, type NodeId } from '../../protocol/index.ts'

/**
 * Which events a node has from one author. Sequence numbers up to `upTo` were delivered or skipped, and `from` is the
 * lowest one still buffered.
 */
export type Have = readonly [node: NodeId, upTo: number, from: number]
/** An inclusive range of one author's events. */
export type Range = readonly [node: NodeId, from: number, to: number]

/** The event anti-entropy messages on a link between neighbours. */
export type EventFrame =
  /**
   * Hashes of the sender's version vector, one for each bucket of event authors. The receiver replies with a `vector`
   * frame, which is empty if all hashes match its own.
   */
  | { readonly type: 'digest'; readonly digests: readonly number[] }
  /**
   * The sender's state for the buckets whose digests differ; `last` marks the final frame. The receiver replies with
   * `ahead` if it has events that the sender lacks.
   */
  | {
      readonly type: 'vector'
      readonly buckets: readonly number[]
      readonly entries: readonly Have[]
      readonly last: boolean
    }
  /** The authors for which the sender has more events than the receiver. */
  | { readonly type: 'ahead'; readonly entries: readonly Have[] }
  | { readonly type: 'want'; readonly ranges: readonly Range[] }
  /**
   * Events in the sender's delivery order. `last` marks the final frame of the reply to a `want`. `more` means that
   * some requested events did not fit in the reply.
   */
  | { readonly type: 'items'; readonly items: readonly Uint8Array[]; readonly last: boolean; readonly more: boolean }

export const BUCKETS = 16
/**
 * The soft limit on the number of authors in a `vector` frame. Buckets are never split, so the last bucket may take a
 * frame over the limit.
 */
export const FULL_ENTRIES = 1_000
/** The maximum number of authors in a frame. That many take about 250 KiB. */
export const MAX_ENTRIES = 4_000
export const MAX_RANGES = 256
export const MAX_ITEMS = 512

/**
 * The first byte of every event frame, which distinguishes it from membership frames on the same link. Those are
 * MessagePack, which never uses this value as a type byte (spec, "Formats").
 */
const CHANNEL = 0xc1

const counter = z.number().int().nonnegative().max(Number.MAX_SAFE_INTEGER)
const node = z
  .string()
  .max(64)
  .transform(text => text as NodeId)
const bucket = z
  .number()
  .int()
  .min(0)
  .max(BUCKETS - 1)
const triple = z.tuple([node, counter, counter])
const bytes = z.custom<Uint8Array>(
  value => value instanceof Uint8Array && value.byteLength <= LIMITS.event,
  'expected an event',
)

const SCHEMAS: { [T in EventFrame['type']]: z.ZodType<Extract<EventFrame, { type: T }>> } = {
  digest: z
    .tuple([z.literal('digest'), z.array(z.number().int().min(0).max(0xffff_ffff)).length(BUCKETS)])
    .transform(([type, digests]) => ({ type, digests })),
  vector: z
    .tuple([z.literal('vector'), z.array(bucket).max(BUCKETS), z.array(triple).max(MAX_ENTRIES), z.boolean()])
    .transform(([type, buckets, entries, last]) => ({ type, buckets, entries, last })),
  ahead: z
    .tuple([z.literal('ahead'), z.array(triple).max(MAX_ENTRIES)])
    .transform(([type, entries]) => ({ type, entries })),
  want: z.tuple([z.literal('want'), z.array(triple).max(MAX_RANGES)]).transform(([type, ranges]) => ({ type, ranges })),
  items: z
    .tuple([z.literal('items'), z.array(bytes).max(MAX_ITEMS), z.boolean(), z.boolean()])
    .transform(([type, items, last, more]) => ({ type, items, last, more })),
}

export const isEventFrame = (frame: Uint8Array): boolean => frame[0] === CHANNEL

export function encodeEventFrame(frame: EventFrame): Uint8Array {
  const body = encode(fieldsOf(frame))
  const bytes = new Uint8Array(1 + body.byteLength)
  bytes[0] = CHANNEL
  bytes.set(body, 1)
  return bytes
}

function fieldsOf(frame: EventFrame): readonly unknown[] {
  switch (frame.type) {
    case 'digest':
      return [frame.type, frame.digests]
    case 'vector':
      return [frame.type, frame.buckets, frame.entries, frame.last]
    case 'ahead':
      return [frame.type, frame.entries]
    case 'want':
      return [frame.type, frame.ranges]
    case 'items':
      return [frame.type, frame.items, frame.last, frame.more]
    default:
      return frame satisfies never
  }
}

/** Decodes an event frame. Throws `corrupt` or `too-large` if it is invalid, and the caller then closes the link. */
export function decodeEventFrame(frame: Uint8Array): EventFrame {
  if (!isEventFrame(frame))
    throw new FleetError('corrupt', 'cannot read an event message from a peer: the data is in the wrong format')
  const raw = decode(frame.subarray(1), LIMITS.linkFrame)
  const type: unknown = Array.isArray(raw) ? raw[0] : undefined
  if (typeof type !== 'string' || !Object.hasOwn(SCHEMAS, type))
    throw new FleetError('corrupt', 'cannot read an event message from a peer: its type is missing or unknown')
  const parsed = check<EventFrame>(SCHEMAS[type as EventFrame['type']], raw)
  if (!parsed.success)
    throw new FleetError('corrupt', `a peer sent a malformed event message of type ${type}: ${issueText(parsed.issue)}`)
  return parsed.data
}

import * as msgpack from '@msgpack/msgpack'
import * as z from 'zod'
import { check, FleetError } from '../../../protocol/index.ts'

/** A request's sequence number, repeated in its responses. It is a uint64, so large values are bigints. */
export type Seq = number | bigint

export interface RequestHeader {
  readonly Command: string
  readonly Seq: Seq
}

const utf8 = new TextDecoder()

/** The library refuses the keys `constructor` and `prototype`, which are valid tags, so keys get a prefix meanwhile. */
const keyDecoder = {
  canBeCached: (): boolean => true,
  decode: (bytes: Uint8Array, at: number, length: number): string => `:${utf8.decode(bytes.subarray(at, at + length))}`,
}

function unescapeKeys(value: unknown): unknown {
  if (typeof value !== 'object' || value === null || Object.getPrototypeOf(value) !== Object.prototype) return value
  return Object.fromEntries(Object.entries(value).map(([key, each]) => [key.replace(/^:/, ''), unescapeKeys(each)]))
}

/**
 * Decodes one header or body, which must be a map. Strings are returned as bytes, because msgpack before 2013 has one
 * type for both; the schemas convert them. Throws `corrupt`.
 */
export function decodeMap(bytes: Uint8Array): object {
  let value: unknown
  try {
    value = unescapeKeys(msgpack.decode(bytes, { rawStrings: true, useBigInt64: true, keyDecoder }))
  } catch (cause) {
    throw new FleetError('corrupt', 'an RPC message is not valid msgpack', { cause })
  }
  if (typeof value !== 'object' || value === null || Array.isArray(value) || value instanceof Uint8Array)
    throw new FleetError('corrupt', 'an RPC message is not a map')
  return value
}

/** Encodes a response header and its optional body. */
export function encodeResponse(seq: Seq, error: string, body?: unknown): Uint8Array {
  const header = msgpack.encode({ Seq: seq, Error: error }, { useBigInt64: typeof seq === 'bigint' })
  return body === undefined ? header : Buffer.concat([header, msgpack.encode(body)])
}

const EMPTY = new Uint8Array()
const raw = z.custom<Uint8Array>(value => value instanceof Uint8Array, 'expected text or bytes')

/** The schema of a byte field. It accepts nil, which Go clients send for an empty slice. */
export const payload = raw.nullish().transform(bytes => bytes ?? EMPTY)
export const text = payload.transform(bytes => utf8.decode(bytes))
export const flag = z
  .boolean()
  .nullish()
  .transform(value => value ?? false)
/** A non-negative integer. It is a bigint only if it is too large for a number. */
export const counter = z
  .union([z.number().int().nonnegative(), z.bigint().nonnegative()])
  .transform((value): Seq => (typeof value === 'bigint' && value <= Number.MAX_SAFE_INTEGER ? Number(value) : value))
export const texts = z
  .array(text)
  .nullish()
  .transform(list => list ?? [])
export const textMap = z
  .record(z.string(), text)
  .nullish()
  .transform(map => map ?? {})

export const headerSchema = z.object({ Command: text, Seq: counter.default(0) })

/** Validates `value` against `schema`. Throws `corrupt` naming the field. */
export function parseMessage<T>(schema: z.ZodType<T>, value: object): T {
  const checked = check(schema, value)
  if (checked.success) return checked.data
  const { path, message } = checked.issue
  throw new FleetError('corrupt', `${path.join('.') || 'message'}: ${message}`)
}

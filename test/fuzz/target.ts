import { isDeepStrictEqual } from 'node:util'
import { type ErrorCode, FleetError } from '../../protocol/index.ts'

/**
 * A fuzz target: a decoder of untrusted input. To add a target, export it from a file in targets/ and list it in
 * targets/index.ts. The target's corpus is stored in corpus/NAME and may start empty.
 */
export interface Target {
  readonly name: string
  /** The maximum input size. Set it slightly above the daemon's own limit, so that the limit is tested too. */
  readonly maxBytes: number
  /** The error codes with which the decoder may reject input. Any other exception is reported as a bug. */
  readonly refusals: readonly ErrorCode[]
  /** Returns the initial inputs: valid examples and known worst cases. Must return the same inputs on every call. */
  seeds(): readonly Uint8Array[]
  /** Processes the input as the daemon does and returns the result. */
  run(input: Uint8Array): unknown
  /**
   * Checks the result of `run`, e.g. with `assertSame`, and throws `Broken` if an invariant is violated. Time spent in
   * this check does not count as an event loop stall.
   */
  verify?(value: never, input: Uint8Array): void | Promise<void>
  /** Repairs a mutated input, e.g. by signing it again, so that it gets past the integrity checks. */
  mend?(input: Uint8Array): Uint8Array
  /** Setup before the first input, and teardown after the last. */
  open?(): Promise<void>
  close?(): Promise<void>
}

/** A violated decoder invariant. */
export class Broken extends Error {
  override readonly name = 'Broken'
}

/** Asserts that a decoded value is unchanged after it is encoded and decoded again. */
export function assertSame(what: string, before: unknown, after: unknown): void {
  if (!isDeepStrictEqual(plain(before), plain(after)))
    throw new Broken(`${what} is another value after it was encoded and decoded again`)
}

/** Normalises a value for comparison: a Buffer equals a Uint8Array, and -0 equals 0. */
function plain(value: unknown): unknown {
  if (value instanceof Uint8Array) return Buffer.from(value).toString('hex')
  if (Array.isArray(value)) return value.map(plain)
  if (typeof value === 'object' && value !== null)
    return Object.entries(value)
      .filter(([, each]) => each !== undefined)
      .map(([key, each]) => [key, plain(each)])
  return value === 0 ? 0 : value
}

export const isRefusal = (error: unknown, target: Target): boolean =>
  error instanceof FleetError && target.refusals.includes(error.code)

/** Returns `count` nulls. Msgpack encodes each in one byte, so this fits the most values into a given input size. */
export const nils = (count: number): null[] => Array.from({ length: count }, () => null)
/** A map of `count` entries with minimal keys. */
export const crowd = (count: number): Record<string, null> =>
  Object.fromEntries(Array.from({ length: count }, (_, index) => [index.toString(36), null]))
/** Arrays nested `depth` levels deep. */
export const nested = (depth: number): Uint8Array => Uint8Array.from([...new Array(depth).fill(0x91), 0xc0])
/** Inputs that every msgpack decoder must survive: false lengths, extension types and deep nesting. */
export const HOSTILE: readonly Uint8Array[] = [
  new Uint8Array(),
  Uint8Array.of(0xdd, 0xff, 0xff, 0xff, 0xff),
  Uint8Array.of(0xdf, 0xff, 0xff, 0xff, 0xff),
  Uint8Array.of(0xc6, 0xff, 0xff, 0xff, 0xff),
  Uint8Array.of(0xdb, 0xff, 0xff, 0xff, 0xff),
  // Two msgpackr extension types: a record definition and an object reference.
  Uint8Array.of(0xd4, 0x72, 0x40, 0x91, 0xa1, 0x61, 0xc0),
  Uint8Array.of(0xd6, 0x70, 0x00, 0x00, 0x00, 0x01),
  nested(200_000),
  // The msgpack encoding of { __proto__: { polluted: true } }.
  Uint8Array.from([0x81, 0xa9, ...Buffer.from('__proto__'), 0x81, 0xa8, ...Buffer.from('polluted'), 0xc3]),
]

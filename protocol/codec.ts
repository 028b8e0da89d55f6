import { Packr } from 'msgpackr'
import { FleetError } from './errors.ts'
import { assertPlain } from './msgpack-guard.ts'

// Plain msgpack: no records, no shared structures, no extension types beyond the standard ones. A peer written
// in another language can speak it, and no state is carried from one frame to the next.
const packr = new Packr({
  useRecords: false,
  mapsAsObjects: true,
  int64AsType: 'number',
  encodeUndefinedAsNil: false,
} as ConstructorParameters<typeof Packr>[0])

/** Encodes a plain value (no class instances, no undefined). Keys keep their insertion order, so this is repeatable. */
export function encode(value: unknown): Uint8Array {
  const bytes = packr.encode(value)
  // msgpackr hands out views of a pooled buffer; a copy keeps statements immutable and lets the pool go.
  return Uint8Array.prototype.slice.call(bytes)
}

/**
 * Decodes untrusted msgpack. Throws `too-large` past `maxBytes`, and `corrupt` unless the input is exactly one plain
 * value with at most `maxValues` parts. Byte strings in the result are views of `bytes`.
 */
export function decode(bytes: Uint8Array, maxBytes: number, maxValues?: number): unknown {
  if (bytes.byteLength > maxBytes)
    throw new FleetError('too-large', `message of ${bytes.byteLength} bytes is over the limit of ${maxBytes}`)
  assertPlain(bytes, maxValues)
  try {
    // msgpackr attaches a DataView to its input, so pass a new view instead of the caller's array.
    return packr.decode(bytes.subarray())
  } catch (cause) {
    throw new FleetError('corrupt', 'not valid msgpack', { cause })
  }
}

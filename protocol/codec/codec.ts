import { Packr } from 'msgpackr'
import { FleetError } from '../errors.ts'
import { assertPlain, plainLength } from './msgpack-guard.ts'

// Use plain msgpack, without msgpackr's records, shared structures or non-standard extension types. This lets peers
// written in other languages decode it, and carries no state from one frame to the next.
const packr = new Packr({
  useRecords: false,
  mapsAsObjects: true,
  int64AsType: 'number',
  encodeUndefinedAsNil: false,
} as ConstructorParameters<typeof Packr>[0])

/**
 * Encodes a plain value (no class instances, no undefined). The output is deterministic, with keys in insertion order.
 */
export function encode(value: unknown): Uint8Array {
  const bytes = packr.encode(value)
  // Copy the result, as msgpackr returns a view of a pooled buffer. The copy keeps statements immutable and lets that
  // buffer be freed.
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
  return unpack(bytes)
}

function unpack(bytes: Uint8Array): unknown {
  try {
    // msgpackr adds a DataView property to its input, so pass a new view to avoid modifying the caller's array.
    return packr.decode(bytes.subarray())
  } catch (cause) {
    throw new FleetError('corrupt', 'malformed message: the data is not valid msgpack', { cause })
  }
}

/** Decodes the elements of a list one at a time, so that the caller can pause. Throws `corrupt` like `decode`. */
export function* decodeList(bytes: Uint8Array): Generator<unknown> {
  const tag = bytes[0] ?? 0
  let at = tag >> 4 === 0x9 ? 1 : tag === 0xdc ? 3 : tag === 0xdd ? 5 : Number.POSITIVE_INFINITY
  if (at > bytes.byteLength) throw new FleetError('corrupt', 'malformed message: expected a msgpack list')
  const count = at === 1 ? tag & 0x0f : bytes.subarray(1, at).reduce((sum, byte) => sum * 256 + byte, 0)
  for (let index = 0; index < count; index++) {
    const start = at
    at += plainLength(bytes.subarray(start))
    yield unpack(bytes.subarray(start, at))
  }
  if (at !== bytes.byteLength) throw new FleetError('corrupt', 'malformed message: it has unexpected trailing bytes')
}

/** Makes a list of values that are already encoded. */
export function joinList(elements: readonly Uint8Array[]): Uint8Array {
  const header = Buffer.alloc(5, 0xdd)
  header.writeUInt32BE(elements.length, 1)
  return Buffer.concat([header, ...elements])
}

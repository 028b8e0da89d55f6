import { FleetError } from '../errors.ts'

/** The deepest nesting accepted. fleetd's own messages use at most 8 levels. */
const MAX_DEPTH = 16
/**
 * The default limit on the total number of array elements, map keys and map values. Each can be one byte on the wire,
 * but takes about 60 ns and 20 bytes to decode. The largest real message, with 2,048 anti-entropy keys, has up to
 * 160,000.
 */
const MAX_VALUES = 256 * 1024
/** The maximum number of entries across all maps. Each takes 1 to 2 µs to decode, because its key is interned. */
const MAX_ENTRIES = 32 * 1024

/**
 * Throws `corrupt` unless `bytes` are exactly one msgpack value made of nil, booleans, numbers, strings, binaries,
 * arrays and maps, within the depth and size limits. This check scans the type tags without decoding anything. It keeps
 * extension types away from msgpackr, which would compile record readers from their untrusted bytes.
 */
export function assertPlain(bytes: Uint8Array, maxValues = MAX_VALUES): void {
  if (plainLength(bytes, maxValues) !== bytes.byteLength)
    throw new FleetError('corrupt', 'malformed message: it has unexpected trailing bytes')
}

/** Returns the byte length of the first msgpack value in `bytes`. Throws like `assertPlain`. */
export function plainLength(bytes: Uint8Array, maxValues = MAX_VALUES): number {
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength)
  /** How many values remain in each open array or map, outermost first. */
  const remaining = [1]
  let at = 0
  let values = 0
  let entries = 0

  const skip = (length: number): void => {
    at += length
    if (at > bytes.byteLength) throw new FleetError('corrupt', 'message is truncated')
  }
  /** Reads an unsigned big-endian number of 1, 2 or 4 bytes. */
  const length = (size: number): number => {
    skip(size)
    return size === 1 ? view.getUint8(at - 1) : size === 2 ? view.getUint16(at - 2) : view.getUint32(at - 4)
  }
  const enter = (count: number): void => {
    // Each value takes at least one byte, so reject a count that exceeds the number of remaining bytes.
    if (count > bytes.byteLength - at) throw new FleetError('corrupt', 'message is truncated')
    if (count === 0) return
    values += count
    if (values > maxValues) throw new FleetError('corrupt', `message has more than ${maxValues} values`)
    if (remaining.length > MAX_DEPTH)
      throw new FleetError('corrupt', `message is nested deeper than ${MAX_DEPTH} levels`)
    remaining.push(count)
  }
  const enterMap = (count: number): void => {
    enter(2 * count)
    entries += count
    if (entries > MAX_ENTRIES)
      throw new FleetError('corrupt', `message has more than ${MAX_ENTRIES} entries in its maps`)
  }

  for (;;) {
    while (remaining.at(-1) === 0) remaining.pop()
    if (remaining.length === 0) break
    remaining[remaining.length - 1]! -= 1
    skip(1)
    const tag = bytes[at - 1]!
    if (tag <= 0x7f || tag >= 0xe0) continue // fixint
    if (tag <= 0x8f)
      enterMap(tag & 0x0f) // fixmap
    else if (tag <= 0x9f)
      enter(tag & 0x0f) // fixarray
    else if (tag <= 0xbf)
      skip(tag & 0x1f) // fixstr
    else if (tag === 0xc0 || tag === 0xc2 || tag === 0xc3)
      continue // nil, false, true
    else if (tag >= 0xc4 && tag <= 0xc6)
      skip(length(1 << (tag - 0xc4))) // bin
    else if (tag === 0xca || tag === 0xcb)
      skip(4 << (tag - 0xca)) // float
    else if (tag >= 0xcc && tag <= 0xcf)
      skip(1 << (tag - 0xcc)) // uint
    else if (tag >= 0xd0 && tag <= 0xd3)
      skip(1 << (tag - 0xd0)) // int
    else if (tag >= 0xd9 && tag <= 0xdb)
      skip(length(1 << (tag - 0xd9))) // str
    else if (tag === 0xdc || tag === 0xdd)
      enter(length(2 << (tag - 0xdc))) // array
    else if (tag === 0xde || tag === 0xdf)
      enterMap(length(2 << (tag - 0xde))) // map
    else
      throw new FleetError(
        'corrupt',
        'malformed message: it contains a msgpack extension type, which fleetd does not accept',
      )
  }
  return at
}

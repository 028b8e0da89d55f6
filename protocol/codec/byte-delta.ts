import { hash } from 'node:crypto'
import { FleetError } from '../errors.ts'
import { decode, encode } from './codec.ts'

// Encodes the difference between two versions of a small message as a msgpack list of literal bytes and (offset,
// length) ranges to copy from the old version. No checksum is needed: the message is verified by its signature or id.

/** The block size for indexing the old message. Any shared byte sequence of at least twice this size is found. */
const BLOCK_BYTES = 8
const COMPARE_BYTES = 64
export const BASE_ID_BYTES = 16

const bufferOf = (bytes: Uint8Array): Buffer => Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength)
const viewOf = (bytes: Uint8Array): DataView => new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength)

function commonLength(base: Buffer, from: number, target: Buffer, at: number): number {
  const most = Math.min(base.length - from, target.length - at)
  let length = 0
  for (let size = COMPARE_BYTES; length + size <= most;) {
    const isSame = base.compare(target, at + length, at + length + size, from + length, from + length + size) === 0
    if (isSame) length += size
    else if (size === COMPARE_BYTES) break
    size = isSame ? Math.max(COMPARE_BYTES, Math.min(2 * size, most - length)) : COMPARE_BYTES
  }
  while (length < most && base[from + length] === target[at + length]) length++
  return length
}

/** Indexes the blocks of `base`. Returns a lookup that gives a candidate offset in `base` for a block of the target. */
function indexOf(base: DataView): (target: DataView, at: number) => number {
  const bits = Math.max(4, Math.ceil(Math.log2(1 + base.byteLength / BLOCK_BYTES)) + 1)
  const offsets = new Int32Array(2 ** bits)
  const slotOf = (bytes: DataView, at: number): number =>
    Math.imul(Math.imul(bytes.getInt32(at, true), 0x9e3779b1) ^ bytes.getInt32(at + 4, true), 0x85ebca6b) >>>
    (32 - bits)
  for (let at = 0; at + BLOCK_BYTES <= base.byteLength; at += BLOCK_BYTES) offsets[slotOf(base, at)] = at
  return (target, at) => offsets[slotOf(target, at)]!
}

/** The delta that turns `base` into `target`. */
export function encodeDelta(baseBytes: Uint8Array, targetBytes: Uint8Array): Uint8Array {
  if (baseBytes.byteLength < BLOCK_BYTES) return encode([targetBytes])
  const [base, target] = [bufferOf(baseBytes), bufferOf(targetBytes)]
  const [baseWords, targetWords] = [viewOf(base), viewOf(target)]
  const find = indexOf(baseWords)
  const isMatch = (from: number, at: number): boolean =>
    base[from] === target[at] &&
    from + BLOCK_BYTES <= base.length &&
    baseWords.getInt32(from) === targetWords.getInt32(at) &&
    baseWords.getInt32(from + 4) === targetWords.getInt32(at + 4)
  const parts: (Uint8Array | number)[] = []
  let done = 0
  /**
   * The offset in `base` where the last copied range ended. The search for the next match first tries the same
   * alignment as that range, since a changed field often keeps its length.
   */
  let end = 0
  for (let at = 0; at + BLOCK_BYTES <= target.length;) {
    let from = isMatch(end + at - done, at) ? end + at - done : find(targetWords, at)
    if (!isMatch(from, at)) {
      at += 1
      continue
    }
    for (; at > done && from > 0 && base[from - 1] === target[at - 1]; at--) from--
    const length = commonLength(base, from, target, at)
    if (at > done) parts.push(target.subarray(done, at))
    parts.push(from, length)
    at += length
    done = at
    end = from + length
  }
  if (done < target.length) parts.push(target.subarray(done))
  return encode(parts)
}

/**
 * Applies a delta to `base`. Throws `corrupt` if the delta is malformed or does not match `base`, and `too-large` for
 * an oversized delta or result.
 */
export function applyDelta(base: Uint8Array, delta: Uint8Array, maxBytes: number): Uint8Array {
  const parts = decode(delta, 2 * maxBytes)
  if (!Array.isArray(parts))
    throw new FleetError('corrupt', 'a peer sent a malformed delta update: it is not a list of changes')
  const pieces: Uint8Array[] = []
  let bytes = 0
  for (let at = 0; at < parts.length; at++) {
    const piece = parts[at] instanceof Uint8Array ? (parts[at] as Uint8Array) : copyOf(base, parts[at], parts[++at])
    bytes += piece.byteLength
    if (bytes > maxBytes)
      throw new FleetError(
        'too-large',
        `a delta update from a peer is too large: the decoded message exceeds ${maxBytes} bytes`,
      )
    pieces.push(piece)
  }
  return Buffer.concat(pieces, bytes)
}

function copyOf(base: Uint8Array, from: unknown, length: unknown): Uint8Array {
  const isCount = (value: unknown): value is number => Number.isSafeInteger(value) && (value as number) >= 0
  if (!isCount(from) || !isCount(length) || from + length > base.byteLength)
    throw new FleetError(
      'corrupt',
      'a peer sent a malformed delta update: it refers to bytes outside the message that it updates',
    )
  return base.subarray(from, from + length)
}

/** Returns the id that a delta uses to refer to its base message: the first 128 bits of the message's SHA-256. */
export const baseIdOf = (bytes: Uint8Array): Uint8Array => hash('sha256', bytes, 'buffer').subarray(0, BASE_ID_BYTES)

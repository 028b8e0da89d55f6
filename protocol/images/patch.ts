import { createHash } from 'node:crypto'
import { decode, encode } from '../codec/codec.ts'
import { FleetError } from '../errors.ts'
import { LIMITS } from '../limits.ts'
import { GEAR } from './chunker.ts'

/**
 * Delta encoding of a chunk, as in rsync. The receiver cuts its old data into pieces and sends an eight-byte hash of
 * each, called its name. The sender cuts the chunk the same way and replaces each matching piece with its index. The
 * hashes are salted per request, so that an attacker cannot precompute collisions. The rebuilt chunk must still match
 * its digest.
 */

/** Bounds in bytes of a content-defined piece, which averages about 1 KiB. Both ends must cut identically. */
export const PIECE = { min: 256, max: 4096 } as const
/** The rolling hash mask for piece boundaries. Its ten bits match once per KiB on average. */
const MASK = 0xffc0_0000 | 0
/** The size of the truncated hash that identifies a piece. */
export const PIECE_NAME_BYTES = 8
/** The size of the per-request salt for piece hashes. */
export const SALT_BYTES = 8

/** Splits bytes into content-defined pieces. The pieces are views of the input, not copies. */
export function piecesOf(bytes: Uint8Array): Uint8Array[] {
  const pieces: Uint8Array[] = []
  for (let from = 0; from < bytes.byteLength;) {
    const end = Math.min(bytes.byteLength, from + PIECE.max)
    let at = Math.min(end, from + PIECE.min)
    for (let hash = 0; at < end;) {
      hash = ((hash << 1) + GEAR[bytes[at++]!]!) | 0
      if ((hash & MASK) === 0) break
    }
    pieces.push(bytes.subarray(from, at))
    from = at
  }
  return pieces
}

const nameOf = (salt: Uint8Array, piece: Uint8Array): bigint =>
  createHash('sha256').update(salt).update(piece).digest().readBigUInt64BE()

/** Returns the concatenated salted hashes that identify the pieces. */
export function namesOf(salt: Uint8Array, pieces: readonly Uint8Array[]): Uint8Array {
  const names = Buffer.alloc(pieces.length * PIECE_NAME_BYTES)
  for (const [at, piece] of pieces.entries()) names.writeBigUInt64BE(nameOf(salt, piece), at * PIECE_NAME_BYTES)
  return names
}

/**
 * Encodes a chunk as references to pieces that the receiver already has, plus literal bytes. `names` holds the salted
 * hashes of those pieces. Returns undefined if no piece matches.
 */
export function makePatch(chunk: Uint8Array, salt: Uint8Array, names: Uint8Array): Uint8Array | undefined {
  const view = Buffer.from(names.buffer, names.byteOffset, names.byteLength)
  const numbers = new Map<bigint, number>()
  for (let at = 0; at + PIECE_NAME_BYTES <= view.byteLength; at += PIECE_NAME_BYTES)
    numbers.set(view.readBigUInt64BE(at), at / PIECE_NAME_BYTES)
  /** Each step is a piece's index or, if negative, a number of literal bytes. */
  const steps: number[] = []
  const rest: Uint8Array[] = []
  for (const piece of piecesOf(chunk)) {
    const number = numbers.get(nameOf(salt, piece))
    if (number !== undefined) steps.push(number)
    else {
      rest.push(piece)
      if ((steps.at(-1) ?? 0) < 0) steps[steps.length - 1] = steps.at(-1)! - piece.byteLength
      else steps.push(-piece.byteLength)
    }
  }
  return steps.every(step => step < 0) ? undefined : encode([steps, Buffer.concat(rest)])
}

/** Rebuilds a chunk, writing at most `length` bytes. Throws `corrupt` or `too-large` on an invalid patch. */
export function applyPatch(patch: Uint8Array, pieces: readonly Uint8Array[], length: number): Uint8Array {
  const raw = decode(patch, LIMITS.channelFrame)
  const [steps, rest] = Array.isArray(raw) ? (raw as unknown[]) : []
  if (!Array.isArray(steps) || !(rest instanceof Uint8Array))
    throw new FleetError('corrupt', 'invalid patch for an image chunk: the data is damaged or in the wrong format')
  const chunk = new Uint8Array(length)
  let at = 0
  let taken = 0
  for (const step of steps as unknown[]) {
    if (!Number.isSafeInteger(step))
      throw new FleetError('corrupt', 'invalid patch for an image chunk: the data is damaged or in the wrong format')
    const number = step as number
    const isRest = number < 0
    const piece = isRest ? rest.subarray(taken, taken - number) : pieces[number]
    const isShort = isRest && piece?.byteLength !== -number
    if (piece === undefined || isShort || at + piece.byteLength > length)
      throw new FleetError('corrupt', 'invalid patch for an image chunk: it copies data that is out of range')
    if (isRest) taken += piece.byteLength
    chunk.set(piece, at)
    at += piece.byteLength
  }
  if (at !== length || taken !== rest.byteLength)
    throw new FleetError('corrupt', 'invalid patch for an image chunk: its length does not match the chunk')
  return chunk
}

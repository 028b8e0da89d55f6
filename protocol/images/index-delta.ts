import { FleetError } from '../errors.ts'
import type { Digest } from '../identity/ids.ts'
import { type ChunkRef, encodeIndex, INDEX_ENTRY_BYTES } from './manifest.ts'

/**
 * A chunk index delta is a list of steps. Each is two big-endian 32-bit numbers: a position in the old index and a
 * count of entries to copy from there. The special position LITERAL means that the entries follow inline instead.
 */
const LITERAL = 0xffff_ffff
const STEP_BYTES = 8

/** The size limit for the delta of an index of `chunks` entries. */
export const maxIndexDeltaBytes = (chunks: number): number => chunks * (STEP_BYTES + INDEX_ENTRY_BYTES)

export function encodeIndexDelta(index: readonly ChunkRef[], base: readonly ChunkRef[]): Uint8Array {
  const positions = new Map<Digest, number>()
  for (const [at, { digest }] of base.entries()) if (!positions.has(digest)) positions.set(digest, at)
  const pieces: Uint8Array[] = []
  for (let at = 0, count = 1; at < index.length; at += count) {
    const from = positions.get(index[at]!.digest)
    const continues = ({ digest }: ChunkRef): boolean =>
      from === undefined ? !positions.has(digest) : base[from + count]?.digest === digest
    for (count = 1; at + count < index.length && continues(index[at + count]!);) count++
    const step = Buffer.alloc(STEP_BYTES)
    step.writeUInt32BE(from ?? LITERAL)
    step.writeUInt32BE(count, 4)
    pieces.push(step)
    if (from === undefined) pieces.push(encodeIndex(index.slice(at, at + count)))
  }
  return Buffer.concat(pieces)
}

/**
 * Applies a delta to `base` to rebuild an index with `chunks` entries. The caller must verify the result against the
 * image's manifest. Throws `corrupt`.
 */
export function applyIndexDelta(delta: Uint8Array, base: readonly ChunkRef[], chunks: number): Uint8Array {
  const view = Buffer.from(delta.buffer, delta.byteOffset, delta.byteLength)
  const invalid = (): FleetError =>
    new FleetError(
      'corrupt',
      'cannot rebuild the chunk index of an image: the received delta is malformed or does not match its base image',
    )
  const index = Buffer.alloc(chunks * INDEX_ENTRY_BYTES)
  let filled = 0
  for (let at = 0; at < view.byteLength;) {
    if (at + STEP_BYTES > view.byteLength) throw invalid()
    const [from, count] = [view.readUInt32BE(at), view.readUInt32BE(at + 4)]
    const bytes = count * INDEX_ENTRY_BYTES
    at += STEP_BYTES
    if (count === 0 || filled + bytes > index.byteLength) throw invalid()
    const entries = from === LITERAL ? view.subarray(at, at + bytes) : encodeIndex(base.slice(from, from + count))
    if (entries.byteLength !== bytes) throw invalid()
    if (from === LITERAL) at += bytes
    index.set(entries, filled)
    filled += bytes
  }
  if (filled !== index.byteLength) throw invalid()
  return index
}

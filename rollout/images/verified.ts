import { hash } from 'node:crypto'
import type { ChunkRef, Digest } from '../../protocol/index.ts'

declare const verified: unique symbol
/** Bytes that match their digest. Only this module makes one, so an unverified chunk cannot be stored or passed on. */
export interface VerifiedChunk {
  readonly digest: Digest
  readonly bytes: Uint8Array
  /** Its CRC-32 as a peer has told it, which may be wrong. */
  readonly checksum?: number | undefined
  readonly [verified]: true
}

/** A chunk that is made here: its digest is what its bytes have. */
export const chunkOf = (bytes: Uint8Array): VerifiedChunk => ({ digest: hash('sha256', bytes), bytes }) as VerifiedChunk

/** Undefined when the bytes are not those that the digest names. */
export function verifyChunk(expected: Digest, bytes: Uint8Array, checksum?: number): VerifiedChunk | undefined {
  // In one call: an object for each hash costs a third as much as hashing a chunk does.
  return hash('sha256', bytes) === expected ? ({ digest: expected, bytes, checksum } as VerifiedChunk) : undefined
}

/**
 * The chunks from `first` on that `bytes` holds end to end, one at least, as views of it; or the first that is cut short, does not match, or is not in the index.
 * `checksums`: what a peer says that theirs are, 4 bytes each and big-endian, as far as they go.
 */
export function verifyRun(
  index: readonly ChunkRef[],
  first: number,
  bytes: Uint8Array,
  checksums?: Uint8Array,
): VerifiedChunk[] | { readonly bad: number } {
  const chunks: VerifiedChunk[] = []
  const told = checksums && new DataView(checksums.buffer, checksums.byteOffset, checksums.byteLength)
  let start = 0
  do {
    const ref = index[first + chunks.length]
    const at = 4 * chunks.length
    const checksum = told !== undefined && at + 4 <= told.byteLength ? told.getUint32(at) : undefined
    const chunk = ref && verifyChunk(ref.digest, bytes.subarray(start, start + ref.length), checksum)
    if (chunk === undefined) return { bad: first + chunks.length }
    chunks.push(chunk)
    start += chunk.bytes.byteLength
  } while (start < bytes.byteLength)
  return chunks
}

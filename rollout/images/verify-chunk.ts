import { hash } from 'node:crypto'
import type { ChunkRef, Digest } from '../../protocol/index.ts'

declare const verified: unique symbol
/** Bytes that match their digest. Only this module creates the type, so unverified chunks cannot be stored or sent. */
export interface VerifiedChunk {
  readonly digest: Digest
  readonly bytes: Uint8Array
  /** The CRC-32 that the sending peer claimed. It may be wrong. */
  readonly checksum?: number | undefined
  readonly [verified]: true
}

/** Makes a chunk from local bytes by computing their digest. */
export const chunkOf = (bytes: Uint8Array): VerifiedChunk => ({ digest: hash('sha256', bytes), bytes }) as VerifiedChunk

/** Checks bytes against their SHA-256 digest. Undefined on a mismatch. */
export function verifyChunk(expected: Digest, bytes: Uint8Array, checksum?: number): VerifiedChunk | undefined {
  // One-shot `hash`: creating a Hash object would add a third to the cost per chunk.
  return hash('sha256', bytes) === expected ? ({ digest: expected, bytes, checksum } as VerifiedChunk) : undefined
}

/**
 * Verifies one or more consecutive chunks from position `first` on, and returns them as views of `bytes`. On failure,
 * returns the position of the first chunk that is truncated, wrong or not in the index. `checksums` holds the peer's
 * CRC-32 values (4 bytes each, big-endian) and may be incomplete.
 */
export function verifyRun(
  index: readonly ChunkRef[],
  first: number,
  bytes: Uint8Array,
  checksums?: Uint8Array,
): VerifiedChunk[] | { readonly bad: number } {
  const chunks: VerifiedChunk[] = []
  const claimed = checksums && new DataView(checksums.buffer, checksums.byteOffset, checksums.byteLength)
  let start = 0
  do {
    const ref = index[first + chunks.length]
    const at = 4 * chunks.length
    const checksum = claimed !== undefined && at + 4 <= claimed.byteLength ? claimed.getUint32(at) : undefined
    const chunk = ref && verifyChunk(ref.digest, bytes.subarray(start, start + ref.length), checksum)
    if (chunk === undefined) return { bad: first + chunks.length }
    chunks.push(chunk)
    start += chunk.bytes.byteLength
  } while (start < bytes.byteLength)
  return chunks
}

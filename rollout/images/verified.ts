import { hash } from 'node:crypto'
import type { ChunkRef, Digest } from '../../protocol/index.ts'

declare const verified: unique symbol
/** Bytes that match their digest. Only `verifyChunk` makes one, so an unverified chunk cannot be stored or passed on. */
export interface VerifiedChunk {
  readonly digest: Digest
  readonly bytes: Uint8Array
  readonly [verified]: true
}

/** Undefined when the bytes are not those that the digest names. */
export function verifyChunk(expected: Digest, bytes: Uint8Array): VerifiedChunk | undefined {
  // In one call: an object for each hash costs a third as much as hashing a chunk does.
  return hash('sha256', bytes) === expected ? ({ digest: expected, bytes } as VerifiedChunk) : undefined
}

/** The chunks from `first` on that `bytes` holds end to end, one at least, as views of it; or the first that is cut short, does not match, or is not in the index. */
export function verifyRun(
  index: readonly ChunkRef[],
  first: number,
  bytes: Uint8Array,
): VerifiedChunk[] | { readonly bad: number } {
  const chunks: VerifiedChunk[] = []
  let start = 0
  do {
    const ref = index[first + chunks.length]
    const chunk = ref && verifyChunk(ref.digest, bytes.subarray(start, start + ref.length))
    if (chunk === undefined) return { bad: first + chunks.length }
    chunks.push(chunk)
    start += chunk.bytes.byteLength
  } while (start < bytes.byteLength)
  return chunks
}

// The encoding of a chunk index. Worker threads import this file, so it must not load the manifest's schemas.
import type { Digest } from '../identity/ids.ts'

/** The SHA-256 and length of one chunk of an image. A chunk index lists these in content order. */
export interface ChunkRef {
  readonly digest: Digest
  readonly length: number
}

/** The size of one entry in a chunk index. */
export const INDEX_ENTRY_BYTES = 36

/**
 * Encodes a chunk index: a 32-byte digest and a 4-byte big-endian length per chunk. An index is identified by the
 * SHA-256 of this encoding.
 */
export function encodeIndex(refs: readonly ChunkRef[]): Uint8Array {
  const bytes = Buffer.alloc(refs.length * INDEX_ENTRY_BYTES)
  for (const [at, ref] of refs.entries()) {
    bytes.write(ref.digest, at * INDEX_ENTRY_BYTES, 'hex')
    bytes.writeUInt32BE(ref.length, at * INDEX_ENTRY_BYTES + 32)
  }
  return bytes
}

/** Decodes index entries without verifying them. A partial entry at the end is ignored. */
export function decodeEntries(bytes: Uint8Array): ChunkRef[] {
  const view = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength)
  return Array.from({ length: Math.floor(view.byteLength / INDEX_ENTRY_BYTES) }, (_, at) => ({
    digest: view.toString('hex', at * INDEX_ENTRY_BYTES, at * INDEX_ENTRY_BYTES + 32) as Digest,
    length: view.readUInt32BE(at * INDEX_ENTRY_BYTES + 32),
  }))
}

import type { ChunkRef } from '../../protocol/index.ts'

/**
 * The target number of segments per image, similar to BitTorrent's piece count. Segments must be small, because each
 * peer that relays an image adds one segment's transfer time.
 */
const TARGET_SEGMENTS = 256
/** The maximum size of a segment, chosen so that it fits in one frame together with its chunks' record headers. */
const MAX_SEGMENT_BYTES = 500 * 1024

/**
 * Groups consecutive chunks into segments that are requested together. All downloaders use the same boundaries, so a
 * segment passes whole from peer to peer instead of fragmenting into single chunks. Segments are not part of the wire
 * protocol: a peer with different boundaries only causes more messages and elects different zone gateways.
 */
export interface ImageSegments {
  /** For each chunk, the index of the first chunk of its segment. */
  readonly firsts: Uint32Array
  /** The size limit, in bytes, of a segment with more than one chunk. */
  readonly longest: number
}

export function segmentsOf(chunks: readonly ChunkRef[]): ImageSegments {
  const longest = Math.min(MAX_SEGMENT_BYTES, chunks.reduce((sum, { length }) => sum + length, 0) / TARGET_SEGMENTS)
  const firsts = new Uint32Array(chunks.length)
  let first = 0
  let bytes = 0
  chunks.forEach(({ length }, index) => {
    if (bytes + length > longest) {
      first = index
      bytes = 0
    }
    firsts[index] = first
    bytes += length
  })
  return { firsts, longest }
}

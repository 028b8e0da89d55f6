import type { ChunkRef } from '../../protocol/index.ts'

/** The target number of segments, chosen like BitTorrent's piece count: each hop adds one segment's transfer time. */
const TARGET_SEGMENTS = 256
/** The largest segment. With its record heads, it still fits one frame. */
const MAX_SEGMENT_BYTES = 500 * 1024

/**
 * Groups consecutive chunks into segments that are requested together. All downloaders cut at the same positions, so a
 * segment stays whole from hop to hop instead of fragmenting into single chunks. Segments are not on the wire: a peer
 * that cuts differently only causes more messages and elects different zone gateways.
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

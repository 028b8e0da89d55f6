import type { ChunkRef } from '../../protocol/index.ts'

/** An image has about so many: each hop of a segment delays the whole by its share. BitTorrent's makers choose the size of pieces in the same way. */
const SEGMENTS = 256
/** With what a sender reads beside its chunks it still fits one frame. Bytes. */
const LONGEST = 500 * 1024

/**
 * An image cut into segments: chunks that follow each other, and that are asked for together. All downloaders cut at the same places, so a
 * segment stays whole from hop to hop; runs that each of them cut where it liked would crumble into single chunks (docs/decisions/0062).
 * Nothing of it is on the wire: a peer that cuts elsewhere, or not at all, costs more messages, and names other gateways for its zone.
 */
export interface Segments {
  /** For each chunk, the first of its segment. */
  readonly firsts: Uint32Array
  /** No segment of several chunks has more. Bytes. */
  readonly longest: number
}

export function segmentsOf(chunks: readonly ChunkRef[]): Segments {
  const longest = Math.min(LONGEST, chunks.reduce((sum, { length }) => sum + length, 0) / SEGMENTS)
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

import type { Span } from '../../../rollout/index.ts'

/**
 * Blobs are fetched from peers in segments of this many chunks. The first is small so that it arrives quickly; later
 * ones are large enough to keep many peers busy.
 */
const MIN_SEGMENT_CHUNKS = 64
const MAX_SEGMENT_CHUNKS = 512

/**
 * Returns the segment that contains `chunk`: the range of chunks to fetch together. A blob's first segment has 64
 * chunks (about 4 MiB), the next two have 128 and 256, and the rest have 512. The boundaries are fixed, so that
 * concurrent readers of a blob can share the same transfers.
 */
export function segmentOf({ from, to }: Pick<Span, 'from' | 'to'>, chunk: number): { from: number; to: number } {
  let start = from
  for (let length = MIN_SEGMENT_CHUNKS; ; length = Math.min(MAX_SEGMENT_CHUNKS, length * 2)) {
    const end = Math.min(to, start + length)
    if (chunk < end || end === to) return { from: start, to: end }
    start = end
  }
}

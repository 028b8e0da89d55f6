import type { ChunkRef } from '../../../protocol/index.ts'
import { HEAD } from './format.ts'
import { type ChunkLocations, isInPack, type Pack } from './locations.ts'

/** Contiguous records in a pack, starting at `offset`, which one read can fetch. */
export interface Extent {
  readonly pack: Pack
  readonly offset: number
  /** The position of the first record in the list of requested chunks. */
  readonly first: number
  count: number
  /** The byte range of these records in the output buffer. */
  readonly start: number
  end: number
}

/** Groups chunks, in order, into the fewest contiguous extents. Skips chunks that are not in a pack. */
export function extentsOf(chunks: readonly ChunkRef[], places: ChunkLocations): Extent[] {
  const extents: Extent[] = []
  let end = 0
  for (const [first, { digest, length }] of chunks.entries()) {
    const start = end
    end += HEAD + length
    const place = places.get(digest)
    if (!isInPack(place)) continue
    const last = extents.at(-1)
    if (last?.pack === place.pack && last.end === start && place.offset - last.offset === start - last.start) {
      last.count += 1
      last.end = end
    } else extents.push({ pack: place.pack, offset: place.offset, first, count: 1, start, end })
  }
  return extents
}

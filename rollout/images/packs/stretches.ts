import type { ChunkRef } from '../../../protocol/index.ts'
import { HEAD } from './format.ts'
import { isInPack, type Pack, type Places } from './places.ts'

/** Records that lie end to end in a pack, from `offset` on. */
export interface Stretch {
  readonly pack: Pack
  readonly offset: number
  /** Which of the chunks they are. */
  readonly first: number
  count: number
  /** Where they belong when the records of all the chunks are laid end to end. Bytes. */
  readonly start: number
  end: number
}

/** The fewest stretches that hold these chunks in this order. One that is in no pack is in none of them. */
export function stretchesOf(chunks: readonly ChunkRef[], places: Places): Stretch[] {
  const stretches: Stretch[] = []
  let end = 0
  for (const [first, { digest, length }] of chunks.entries()) {
    const start = end
    end += HEAD + length
    const place = places.get(digest)
    if (!isInPack(place)) continue
    const last = stretches.at(-1)
    if (last?.pack === place.pack && last.end === start && place.offset - last.offset === start - last.start) {
      last.count += 1
      last.end = end
    } else stretches.push({ pack: place.pack, offset: place.offset, first, count: 1, start, end })
  }
  return stretches
}

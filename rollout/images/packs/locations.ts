import type { Digest } from '../../../protocol/index.ts'

/** A pack file. Sizes are in bytes and include the record heads. */
export interface Pack {
  readonly name: string
  size: number
  /** The total size of the records that must stay on disk, including those whose removal is pending. */
  live: number
  /** The number of chunks whose removal is pending. */
  leaving: number
  /** Whether the pack has a damaged record, which makes it due for compaction. */
  damaged: boolean
}

/** A chunk's length in bytes and its location. If `pack` is absent, the chunk is stored in a legacy file. */
export interface ChunkLocation {
  readonly length: number
  readonly pack?: Pack
  /** The offset of the chunk's record in the pack. */
  readonly offset?: number
}
export type InPack = Required<ChunkLocation>

export const isInPack = (place: ChunkLocation | undefined): place is InPack => place?.pack !== undefined

/** The in-memory index from chunk digest to location. */
export interface ChunkLocations {
  readonly all: ReadonlyMap<Digest, ChunkLocation>
  /** Total size of all chunks. */
  bytes(): number
  get(chunk: Digest): ChunkLocation | undefined
  set(chunk: Digest, place: ChunkLocation): void
  delete(chunk: Digest): void
}

export function createChunkLocations(): ChunkLocations {
  const all = new Map<Digest, ChunkLocation>()
  let bytes = 0
  return {
    all,
    bytes: () => bytes,
    get: chunk => all.get(chunk),
    set(chunk, place) {
      bytes += place.length - (all.get(chunk)?.length ?? 0)
      all.set(chunk, place)
    },
    delete(chunk) {
      bytes -= all.get(chunk)?.length ?? 0
      all.delete(chunk)
    },
  }
}

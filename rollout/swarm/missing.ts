import type { ChunkRef, Random } from '../../protocol/index.ts'

/** The chunks of an image that this node lacks. */
export interface Missing {
  /** The indexes of the missing chunks, in random order. */
  readonly indexes: readonly number[]
  has(index: number): boolean
  /** Marks a chunk as received. */
  take(index: number): void
  /** The image's size in bytes. `done` is the number of bytes stored so far. */
  readonly total: number
  readonly done: number
}

export function createMissing(chunks: readonly ChunkRef[], have: (index: number) => boolean, random: Random): Missing {
  const indexes = random.shuffle([...chunks.keys()].filter(index => !have(index)))
  /** Each chunk's position in `indexes`, or -1 once it is stored. */
  const positions = new Int32Array(chunks.length).fill(-1)
  for (const [at, index] of indexes.entries()) positions[index] = at
  const total = chunks.reduce((sum, { length }) => sum + length, 0)
  let done = total - indexes.reduce((sum, index) => sum + chunks[index]!.length, 0)
  return {
    indexes,
    has: index => positions[index]! !== -1,
    take(index) {
      const at = positions[index]!
      const last = indexes.pop()!
      if (last !== index) {
        indexes[at] = last
        positions[last] = at
      }
      positions[index] = -1
      done += chunks[index]!.length
    },
    total,
    get done() {
      return done
    },
  }
}

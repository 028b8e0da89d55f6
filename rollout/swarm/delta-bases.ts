import { CHUNK, type ChunkRef, type Digest } from '../../protocol/index.ts'

/** Size limit for the base data of one chunk. */
const MAX_BASE_BYTES = 2 * CHUNK.max

/**
 * Returns the bases for delta-encoding chunk `index`: the chunks at the same position in an earlier version of the
 * image. The position is measured from the nearest chunk on each side that both versions share.
 */
export type DeltaBases = (index: number) => readonly ChunkRef[]

/**
 * A pure function that finds delta bases for an image's new chunks. The bases come from whichever image in `others`
 * shares the most bytes with this image. If none shares any bytes, there are no bases.
 */
export function createDeltaBases(chunks: readonly ChunkRef[], others: readonly (readonly ChunkRef[])[]): DeltaBases {
  const wanted = new Set(chunks.map(({ digest }) => digest))
  let old: readonly ChunkRef[] = []
  let most = 0
  for (const other of others) {
    const common = other.reduce((sum, { digest, length }) => sum + (wanted.has(digest) ? length : 0), 0)
    if (common > most) [old, most] = [other, common]
  }
  if (most === 0) return () => []
  const positions = new Map<Digest, number>()
  for (const [at, { digest }] of old.entries()) if (!positions.has(digest)) positions.set(digest, at)

  const oldPosition = (index: number): number | undefined => {
    const ref = chunks[index]
    return ref === undefined ? undefined : positions.get(ref.digest)
  }
  /** Walks the old chunks from `at` in direction `step`, and collects those that overlap bytes `from` to `to`. */
  const between = (at: number, step: 1 | -1, from: number, to: number, into: Set<number>): void => {
    for (let passed = 0; passed < to && at >= 0 && at < old.length && !wanted.has(old[at]!.digest); at += step) {
      passed += old[at]!.length
      if (passed > from) into.add(at)
    }
  }
  return index => {
    if (chunks[index] === undefined || oldPosition(index) !== undefined) return []
    const { length } = chunks[index]!
    let before = 0
    let first = index
    while (first > 0 && oldPosition(first - 1) === undefined && before < 4 * MAX_BASE_BYTES)
      before += chunks[--first]!.length
    let after = 0
    let last = index
    while (last < chunks.length - 1 && oldPosition(last + 1) === undefined && after < 4 * MAX_BASE_BYTES)
      after += chunks[++last]!.length
    const found = new Set<number>()
    const left = first === 0 ? -1 : oldPosition(first - 1)
    const right = last === chunks.length - 1 ? old.length : oldPosition(last + 1)
    if (left !== undefined) between(left + 1, 1, before, before + length, found)
    if (right !== undefined) between(right - 1, -1, after, after + length, found)
    const like: ChunkRef[] = []
    let bytes = 0
    for (const at of [...found].sort((a, b) => a - b)) {
      bytes += old[at]!.length
      if (bytes <= MAX_BASE_BYTES) like.push(old[at]!)
    }
    return like
  }
}

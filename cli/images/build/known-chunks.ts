import type { ChunkRef } from '../../../protocol/index.ts'
import type { Part } from '../../../protocol/tree/index.ts'

/** The cached result of a build: the source's parts (such as files) in order, and the chunks cut from them. */
export interface BuildRecord {
  /** A fingerprint of each part, used to detect changes. Null if changes to the part cannot be detected. */
  readonly identities: readonly (string | null)[]
  readonly sizes: readonly number[]
  readonly refs: readonly ChunkRef[]
}

/** A stretch of unchanged content, such as several tar members, that was contiguous in the previous build too. */
interface Run {
  readonly start: number
  end: number
  /** The byte offset of these parts in the previous build minus their offset in this build. */
  readonly shift: number
}

export function recordOf(parts: readonly Part[], refs: readonly ChunkRef[]): BuildRecord {
  return { identities: parts.map(({ identity }) => identity ?? null), sizes: parts.map(({ size }) => size), refs }
}

/**
 * Returns a function that finds the previous build's chunk at a byte offset, if the chunk's bytes are unchanged.
 * Offsets must not decrease between calls. Reuse is safe because a chunk's own bytes determine where it ends. The
 * exception is the final chunk, which is cut off by the end of the content. It can still be reused, because its last
 * part, such as the tar end marker, comes last in every build.
 */
export function knownChunks(previous: BuildRecord, parts: readonly Part[]): (position: number) => ChunkRef | undefined {
  const runs = unchangedRuns(previous, parts)
  const refsByStart = new Map<number, ChunkRef>()
  let start = 0
  for (const ref of previous.refs) {
    refsByStart.set(start, ref)
    start += ref.length
  }
  let index = 0
  return position => {
    while (index < runs.length && runs[index]!.end <= position) index += 1
    const run = runs[index]
    if (run === undefined || position < run.start) return undefined
    const ref = refsByStart.get(position + run.shift)
    return ref !== undefined && position + ref.length <= run.end ? ref : undefined
  }
}

function unchangedRuns({ identities, sizes }: BuildRecord, parts: readonly Part[]): Run[] {
  const starts = new Map<string | undefined, number>()
  let position = 0
  for (const [index, identity] of identities.entries()) {
    if (identity !== null) starts.set(identity, position)
    position += sizes[index]!
  }
  const runs: Run[] = []
  position = 0
  for (const { identity, size } of parts) {
    const before = starts.get(identity)
    const last = runs.at(-1)
    if (last?.end === position && before === position + last.shift) last.end += size
    else if (before !== undefined) runs.push({ start: position, end: position + size, shift: before - position })
    position += size
  }
  return runs
}

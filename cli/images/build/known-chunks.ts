import type { ChunkRef } from '../../../protocol/index.ts'
import type { Part } from '../../../protocol/tree/index.ts'

/** What a build leaves for the next: its parts in order, and the chunks that they were cut into. */
export interface BuildRecord {
  /** Null for a part whose bytes may change unnoticed. */
  readonly identities: readonly (string | null)[]
  readonly sizes: readonly number[]
  readonly refs: readonly ChunkRef[]
}

/** Consecutive unchanged parts, which were consecutive in the previous build too. */
interface Run {
  readonly start: number
  end: number
  /** The position in the previous build minus that in this one. */
  readonly shift: number
}

export function recordOf(parts: readonly Part[], refs: readonly ChunkRef[]): BuildRecord {
  return { identities: parts.map(({ identity }) => identity ?? null), sizes: parts.map(({ size }) => size), refs }
}

/**
 * Returns a function that gives the chunk at a position, if the previous build cut one from the same bytes. Where a
 * chunk ends depends only on its own bytes, so it would be cut again. The exception is the last chunk, but that lies in
 * a part which is always last. Positions must not decrease from call to call.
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

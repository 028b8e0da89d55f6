// Maps container uids and gids to host ids under Docker's --userns-remap.

/** A range of host ids. Container ids, starting from 0, map onto a list of these ranges in order. */
export interface IdRange {
  readonly start: number
  readonly count: number
}

export interface IdMap {
  readonly uids: readonly IdRange[]
  readonly gids: readonly IdRange[]
}

/** The number of subordinate ids that `useradd` gives an account by default. */
const USUAL_COUNT = 65_536

/** Parses /etc/subuid or /etc/subgid. Finds the account with a range starting at `root`, and returns all its ranges. */
export function remappedRanges(file: string, root: number): IdRange[] {
  const entries = [...file.matchAll(/^([^#:\n]+):(\d+):(\d+)\s*$/gm)].map(([, account, start, count]) => ({
    account,
    range: { start: Number(start), count: Number(count) },
  }))
  const owner = entries.find(({ range }) => range.start === root)
  if (owner === undefined) return [{ start: root, count: USUAL_COUNT }]
  const ranges = entries.filter(({ account }) => account === owner.account).map(({ range }) => range)
  // Some Docker versions sort the ranges, and others keep the file's order. The range that holds the container's root
  // is always first in Docker's order, so sort only if that range is not first in the file.
  return ranges[0] === owner.range ? ranges : ranges.toSorted((a, b) => a.start - b.start)
}

/** Maps a container id to its host id. Returns undefined if the ranges do not cover it. */
export function hostId(ranges: readonly IdRange[], id: number): number | undefined {
  let rest = id
  for (const { start, count } of ranges) {
    if (rest < count) return start + rest
    rest -= count
  }
  return undefined
}

/** The inverse of `hostId`. */
export function containerId(ranges: readonly IdRange[], idOnHost: number): number | undefined {
  let first = 0
  for (const { start, count } of ranges) {
    if (idOnHost >= start && idOnHost < start + count) return first + idOnHost - start
    first += count
  }
  return undefined
}

export const isMapped = (ranges: readonly IdRange[], idOnHost: number): boolean =>
  containerId(ranges, idOnHost) !== undefined

// Under Docker's --userns-remap, an id in a container is another one on the host.

/** Ids on the host. A container's ids count through its ranges, from 0. */
export interface IdRange {
  readonly start: number
  readonly count: number
}

export interface IdMap {
  readonly uids: readonly IdRange[]
  readonly gids: readonly IdRange[]
}

/** What `useradd` gives an account. */
const USUAL_COUNT = 65_536

/** The ranges in /etc/subuid or /etc/subgid of the account whose containers have `root` as their id 0. */
export function remappedRanges(file: string, root: number): IdRange[] {
  const entries = [...file.matchAll(/^([^#:\n]+):(\d+):(\d+)\s*$/gm)].map(([, account, start, count]) => ({
    account,
    range: { start: Number(start), count: Number(count) },
  }))
  const owner = entries.find(({ range }) => range.start === root)
  if (owner === undefined) return [{ start: root, count: USUAL_COUNT }]
  const ranges = entries.filter(({ account }) => account === owner.account).map(({ range }) => range)
  // Some versions of Docker sort the ranges, and others keep the order of the file.
  return ranges[0] === owner.range ? ranges : ranges.toSorted((a, b) => a.start - b.start)
}

/** Undefined for an id beyond the ranges. */
export function hostId(ranges: readonly IdRange[], id: number): number | undefined {
  let rest = id
  for (const { start, count } of ranges) {
    if (rest < count) return start + rest
    rest -= count
  }
  return undefined
}

export const isMapped = (ranges: readonly IdRange[], idOnHost: number): boolean =>
  ranges.some(({ start, count }) => idOnHost >= start && idOnHost < start + count)

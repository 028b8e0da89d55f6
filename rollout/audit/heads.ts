import { type AuditTail, type Digest, LIMITS, type Millis } from '../../protocol/index.ts'

/** A stored head of another node's audit log. */
export interface StoredHead extends AuditTail {
  readonly epoch: number
  readonly at: Millis
  /** The head as its node signed it: an encoded AUDIT_HEAD statement. */
  readonly bytes: Uint8Array
}

/** The stored heads of one node's audit log: the consistent ones, oldest first, and those that contradict them. */
export interface HeadList {
  readonly heads: readonly StoredHead[]
  /**
   * Heads that contradict a stored head. Each proves that the node rewrote its log or was restored from an old copy.
   */
  readonly conflicts: readonly StoredHead[]
}

export const NO_HEADS: HeadList = { heads: [], conflicts: [] }

/**
 * The maximum number of contradictory audit log heads stored per node, so that no node can fill its peers' disks.
 * One is enough to prove that the log was rewritten or restored from an old copy.
 */
const MAX_CONFLICTS = 4

/**
 * How a head compares with those stored. `news`: the newest so far. `known`: a duplicate or an older one. `conflict`:
 * it contradicts a stored head.
 */
export type HeadVerdict = 'news' | 'known' | 'conflict'

/** Adds a signed head to those stored for one node's audit log. Pure: the caller stores the returned list. */
export function takeHead(list: HeadList, head: StoredHead): { readonly list: HeadList; readonly taken: HeadVerdict } {
  const same = (other: StoredHead): boolean => other.seq === head.seq && other.hash === head.hash
  if (list.heads.some(same) || list.conflicts.some(same)) return { list, taken: 'known' }
  if (list.heads.some(other => contradict(other, head))) {
    const conflicts = [...list.conflicts, head].slice(0, MAX_CONFLICTS)
    return { list: { ...list, conflicts }, taken: 'conflict' }
  }
  const newest = list.heads.at(-1)
  if (newest !== undefined && head.seq < newest.seq) return { list, taken: 'known' }
  return { list: { ...list, heads: thin([...list.heads, head]) }, taken: 'news' }
}

/** Whether two heads conflict: they give one entry different hashes, or the log became shorter after a restart. */
function contradict(a: Omit<StoredHead, 'bytes'>, b: Omit<StoredHead, 'bytes'>): boolean {
  if (a.seq === b.seq) return a.hash !== b.hash
  const [earlier, later] = a.epoch <= b.epoch ? [a, b] : [b, a]
  return earlier.epoch < later.epoch && earlier.seq > later.seq
}

/**
 * Drops one head when there are too many, never the oldest or newest. It picks the head whose removal leaves the
 * smallest gap relative to the head's age. This keeps many recent heads and a few old ones, so that rewriting even an
 * old log entry still contradicts a stored head.
 */
function thin(heads: readonly StoredHead[]): readonly StoredHead[] {
  if (heads.length <= LIMITS.auditHeads) return heads
  const newest = heads.at(-1)!.seq
  let drop = 1
  let closest = Number.POSITIVE_INFINITY
  for (let at = 1; at < heads.length - 1; at++) {
    const gap = (heads[at + 1]!.seq - heads[at - 1]!.seq) / (newest - heads[at - 1]!.seq + 1)
    if (gap < closest) {
      closest = gap
      drop = at
    }
  }
  return heads.filter((_, at) => at !== drop)
}

/** Returns all stored heads of a node's audit log, including conflicting ones, for verifying that log. */
export const allHeads = (list: HeadList): { seq: number; hash: Digest; at: Millis }[] =>
  [...list.heads, ...list.conflicts].map(({ seq, hash, at }) => ({ seq, hash, at }))

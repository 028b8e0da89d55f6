import { type Digest, type Inventory, LIMITS, type NodeId, sha256 } from '../../../protocol/index.ts'
import { pickReplicaHolders, type ZonedNode } from './rendezvous.ts'

/** An image that needs replicas. */
export interface WantedCopies {
  readonly image: Digest
  /**
   * The image's name without its version. All versions are placed on the same members, since they share most chunks.
   */
  readonly name: string
  readonly copies: number
  /** The member that received the push, which keeps the image in addition to the replicas. */
  readonly origin?: NodeId
}

/** A member that is eligible to hold replicas. */
export interface ReplicaCandidate extends ZonedNode {
  /** Whether the member's image store is full. If so, the member keeps its complete replicas but gets no new ones. */
  readonly full: boolean
  holds(image: Digest): boolean
}

/**
 * Assigns replicas deterministically, so that nodes with the same member list agree without coordination. The returned
 * function lists an image's holders in rank order, followed by `more` runners-up.
 */
export function createAssignment(
  candidates: readonly ReplicaCandidate[],
): (wanted: WantedCopies, more?: number) => NodeId[] {
  const full = candidates.filter(candidate => candidate.full)
  const rankings = new Map<string, readonly NodeId[]>()
  /** Ranks the candidates that are not in `out`. Cached, since `out` is the same for nearly all images. */
  const rankingOf = (name: string, out: ReadonlySet<ReplicaCandidate>): readonly NodeId[] => {
    const key = [name, ...[...out].map(({ id }) => id)].join(' ')
    let ranking = rankings.get(key)
    if (ranking === undefined) {
      const able = out.size === 0 ? candidates : candidates.filter(candidate => !out.has(candidate))
      ranking = pickReplicaHolders(name, able, able.length)
      rankings.set(key, ranking)
    }
    return ranking
  }
  return ({ image, name, copies }, more = 0) => {
    const out = new Set(full.filter(candidate => !candidate.holds(image)))
    return rankingOf(name, out).slice(0, copies + more)
  }
}

// A health report can list only a few images, but a member may store thousands of replicas. Every node can compute
// which images the member should store, so the report contains only a hash of that list, plus the images still missing.

const digestOf = (assigned: readonly Digest[]): Digest => sha256(Buffer.from(assigned.toSorted().join('')))

/** Summarises a holder's assigned images. Returns undefined if more are missing than a health report can list. */
export function inventoryOf(assigned: readonly Digest[], isWhole: (image: Digest) => boolean): Inventory | undefined {
  const lacking = assigned.filter(image => !isWhole(image)).sort()
  return lacking.length > LIMITS.lackingCopies ? undefined : { of: digestOf(assigned), lacking }
}

/**
 * Returns the images in `assigned` that a node's inventory reports as fully stored. Returns none if the node computed a
 * different list of images to store.
 */
export const vouchedFor = (assigned: readonly Digest[], inventory: Inventory | null): readonly Digest[] =>
  inventory !== null && inventory.of === digestOf(assigned)
    ? assigned.filter(image => !inventory.lacking.includes(image))
    : []

import type { Digest } from '../../protocol/index.ts'

// Anti-entropy compares member tables with a two-level hash tree (Merkle, CRYPTO 1987; Dynamo, SOSP 2007, §4.7).
// Each of the 64 top-level buckets (ids 0 to 63) has 64 sub-buckets, called parts. Part ids start at 64.

/** The number of top-level buckets, and of sub-buckets in each. */
export const BUCKETS = 64
/** The number of top-level buckets plus all their sub-buckets. */
export const ALL_BUCKETS = BUCKETS + BUCKETS * BUCKETS
/** Size of the digests of one bucket's parts: two big-endian 32-bit words each. */
export const PARTS_BYTES = 8 * BUCKETS

/** A position in the tree: a top-level bucket and one of its parts, both from 0 to 63. */
export interface Leaf {
  readonly bucket: number
  readonly part: number
}

/** Maps a SHA-256 to its leaf, using the last two bytes. Part of the protocol: all nodes must compute the same leaf. */
export function leafOf(hash: Digest): Leaf {
  const tail = Number.parseInt(hash.slice(-4), 16)
  return { bucket: tail % BUCKETS, part: (tail >> 8) % BUCKETS }
}

/** Returns the id of a sub-bucket (a part). These ids follow those of the top-level buckets. */
export const numberOf = ({ bucket, part }: Leaf): number => BUCKETS * (bucket + 1) + part

/**
 * Items grouped by their position in the hash tree. Each is listed under both its top-level bucket and its sub-bucket.
 */
export interface BucketIndex<T> {
  add(leaf: Leaf, item: T): void
  delete(leaf: Leaf, item: T): void
  in(bucket: number): ReadonlySet<T>
}

const EMPTY: ReadonlySet<never> = new Set()

export function createBucketIndex<T>(): BucketIndex<T> {
  const buckets = new Map<number, Set<T>>()
  return {
    add(leaf, item) {
      for (const bucket of [leaf.bucket, numberOf(leaf)])
        buckets.set(bucket, (buckets.get(bucket) ?? new Set<T>()).add(item))
    },
    delete(leaf, item) {
      for (const bucket of [leaf.bucket, numberOf(leaf)]) {
        const items = buckets.get(bucket)
        if (items?.delete(item) && items.size === 0) buckets.delete(bucket)
      }
    },
    in: bucket => buckets.get(bucket) ?? EMPTY,
  }
}

import type { Digest } from '../../protocol/index.ts'

// How a table is divided for comparing it: a hash tree of two levels (Merkle, CRYPTO 1987; for anti-entropy, Dynamo, SOSP 2007, §4.7).
// Buckets 0 to 63 divide all that is held, and each is divided into 64 parts, which are buckets too and have the numbers from 64 on.

/** Buckets at the top, and parts of each. */
export const BUCKETS = 64
/** Those at the top and all of their parts. */
export const ALL_BUCKETS = BUCKETS + BUCKETS * BUCKETS
/** What the digests of the parts of one bucket take: two 32-bit words for each, big-endian. */
export const PARTS_BYTES = 8 * BUCKETS

/** Where something is filed: a bucket at the top, and which of its parts, both from 0 to 63. */
export interface Leaf {
  readonly bucket: number
  readonly part: number
}

/** By the last two bytes of a SHA-256. Part of what nodes must agree on. */
export function leafOf(hash: Digest): Leaf {
  const tail = Number.parseInt(hash.slice(-4), 16)
  return { bucket: tail % BUCKETS, part: (tail >> 8) % BUCKETS }
}

/** The number that a part has as a bucket. */
export const numberOf = ({ bucket, part }: Leaf): number => BUCKETS * (bucket + 1) + part

/** Things by the buckets that they are in, at both levels. */
export interface Filing<T> {
  add(leaf: Leaf, thing: T): void
  delete(leaf: Leaf, thing: T): void
  in(bucket: number): ReadonlySet<T>
}

const EMPTY: ReadonlySet<never> = new Set()

export function createFiling<T>(): Filing<T> {
  const buckets = new Map<number, Set<T>>()
  return {
    add(leaf, thing) {
      for (const bucket of [leaf.bucket, numberOf(leaf)])
        buckets.set(bucket, (buckets.get(bucket) ?? new Set<T>()).add(thing))
    },
    delete(leaf, thing) {
      for (const bucket of [leaf.bucket, numberOf(leaf)]) {
        const things = buckets.get(bucket)
        if (things?.delete(thing) && things.size === 0) buckets.delete(bucket)
      }
    },
    in: bucket => buckets.get(bucket) ?? EMPTY,
  }
}

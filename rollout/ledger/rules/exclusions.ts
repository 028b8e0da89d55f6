import { createHash } from 'node:crypto'
import type { Digest, NodeId, Recovery } from '../../../protocol/index.ts'
import type { LedgerValue } from '../state/value.ts'

// Tracks a group's denied images and written-off nodes. Entries never expire, but fleetd 0.1 limits the length of both
// lists. Older entries therefore move to `overflow` as short fingerprints, so that years of entries fit in the ledger.

/** The maximum number of entries stored in full in each list. Older entries are stored as fingerprints. */
export const MAX_LISTED = { denied: 64, fenced: 256 } as const
/**
 * The length of the hash prefix stored for an older denied image or written-off node. After ten years of one entry a
 * day, the false-positive rate is one in a million for images and one in 300 million for nodes. A wrongly denied image
 * can still be deployed with `--force`.
 */
const FINGERPRINT_BYTES = { denied: 4, fenced: 5 } as const

type List = keyof typeof MAX_LISTED
type Exclusions = Pick<LedgerValue, List | 'overflow'>

const NO_OVERFLOW = { denied: new Uint8Array(), fenced: new Uint8Array() }

const fingerprintOf = (list: List, id: string): Buffer =>
  createHash('sha256').update(id).digest().subarray(0, FINGERPRINT_BYTES[list])

/** Returns the byte offset of `id`'s truncated hash in `overflow[list]`, or -1 if it is absent. */
function findInOverflow({ overflow }: Pick<Exclusions, 'overflow'>, list: List, id: string): number {
  if (overflow === undefined) return -1
  const all = Buffer.from(overflow[list].buffer, overflow[list].byteOffset, overflow[list].byteLength)
  const wanted = fingerprintOf(list, id)
  for (let at = all.indexOf(wanted); at >= 0; at = all.indexOf(wanted, at + 1)) if (at % wanted.length === 0) return at
  return -1
}

const hasOverflowed = (value: Pick<Exclusions, 'overflow'>, list: List, id: string): boolean =>
  findInOverflow(value, list, id) >= 0

/** Whether the image failed in this group, and so needs `force`. */
export const isDenied = (value: Pick<Exclusions, 'denied' | 'overflow'>, image: Digest): boolean =>
  value.denied.includes(image) || hasOverflowed(value, 'denied', image)

/** Whether the node was written off, and so gets no permit. */
export const isWrittenOff = (value: Pick<Exclusions, 'fenced' | 'overflow'>, node: NodeId): boolean =>
  value.fenced.includes(node) || hasOverflowed(value, 'fenced', node)

/**
 * Moves the oldest entries of `all` to `overflow`, leaving at most MAX_LISTED. The `overflow` field is not created
 * until a list exceeds its limit.
 */
function spill(value: Exclusions, list: List, all: readonly string[]): Pick<Exclusions, 'overflow'> {
  const dropped = all.slice(0, -MAX_LISTED[list]).filter(id => !hasOverflowed(value, list, id))
  if (dropped.length === 0) return value.overflow === undefined ? {} : { overflow: value.overflow }
  const overflow = value.overflow ?? NO_OVERFLOW
  const grown = Buffer.concat([overflow[list], ...dropped.map(id => fingerprintOf(list, id))])
  return { overflow: { ...overflow, [list]: new Uint8Array(grown) } }
}

/** Adds an image to the deny list, so that rolling it out again needs `force`. Returns the changed ledger fields. */
export function deny(value: Exclusions, image: Digest): Pick<Exclusions, 'denied' | 'overflow'> {
  const all = [...value.denied.filter(digest => digest !== image), image]
  return { denied: all.slice(-MAX_LISTED.denied), ...spill(value, 'denied', all) }
}

/** The fields that change when nodes are written off. */
export function withWrittenOff(value: Exclusions, nodes: readonly NodeId[]): Pick<Exclusions, 'fenced' | 'overflow'> {
  const all = [...new Set([...value.fenced, ...nodes])]
  return { fenced: all.slice(-MAX_LISTED.fenced), ...spill(value, 'fenced', all) }
}

/** The fields that change when a node is readmitted. */
export function withReadmitted(value: Exclusions, node: NodeId): Pick<Exclusions, 'fenced' | 'overflow'> {
  const fenced = value.fenced.filter(other => other !== node)
  const at = findInOverflow(value, 'fenced', node)
  if (at < 0) return { fenced }
  const others = value.overflow!.fenced.filter((_, offset) => offset < at || offset >= at + FINGERPRINT_BYTES.fenced)
  return { fenced, overflow: { ...value.overflow!, fenced: others } }
}

/** Merges the denied images and written-off nodes that `other` lists into `value`. */
export function withExclusionsOf(value: LedgerValue, other: Exclusions): LedgerValue {
  let denied = value
  for (const image of other.denied) if (!isDenied(denied, image)) denied = { ...denied, ...deny(denied, image) }
  return { ...denied, ...withWrittenOff(denied, other.fenced) }
}

/**
 * Counts the denied images and written-off nodes that no longer fit in their lists, and are kept only as short hashes.
 */
export const countOverflow = ({ overflow = NO_OVERFLOW }: Exclusions): Record<List, number> => ({
  denied: Math.floor(overflow.denied.byteLength / FINGERPRINT_BYTES.denied),
  fenced: Math.floor(overflow.fenced.byteLength / FINGERPRINT_BYTES.fenced),
})

/**
 * Base64-encodes `overflow`, the short hashes of older denied images and written-off nodes, because the draft of a
 * ledger recovery is sent as JSON.
 */
export function packOverflow({ overflow }: Pick<Exclusions, 'overflow'>): Pick<Recovery, 'overflow'> {
  const text = (bytes: Uint8Array): string => Buffer.from(bytes).toString('base64')
  return overflow === undefined ? {} : { overflow: { denied: text(overflow.denied), fenced: text(overflow.fenced) } }
}

export function unpackOverflow({ overflow }: Recovery): Pick<Exclusions, 'overflow'> {
  const bytes = (text: string): Uint8Array => new Uint8Array(Buffer.from(text, 'base64'))
  return overflow === undefined ? {} : { overflow: { denied: bytes(overflow.denied), fenced: bytes(overflow.fenced) } }
}

import type { NodeId } from '../../protocol/index.ts'
import { BUCKETS } from './frames.ts'

/**
 * A version vector. For each author it stores a floor: the seq up to which the author's events were delivered or
 * skipped. Floors never decrease.
 */
export interface Vector {
  floor(node: NodeId): number
  /**
   * Records that `node`'s events up to sequence number `to` were delivered or skipped. Returns false if that was
   * already recorded.
   */
  raise(node: NodeId, to: number): boolean
  entries(): IterableIterator<[NodeId, number]>
  readonly authors: number
  /** One hash per bucket of authors. Equal vectors have equal digests, and different ones almost never do. */
  digests(): readonly number[]
}

export function createVector(initial: Iterable<readonly [NodeId, number]>): Vector {
  const floors = new Map<NodeId, number>()
  const digests = new Array<number>(BUCKETS).fill(0)
  const raise = (node: NodeId, to: number): boolean => {
    const before = floors.get(node) ?? 0
    if (to <= before) return false
    floors.set(node, to)
    const hash = hashOf(node)
    const bucket = hash % BUCKETS
    digests[bucket] = (digests[bucket]! ^ mix(hash, before) ^ mix(hash, to)) >>> 0
    return true
  }
  for (const [node, floor] of initial) raise(node, floor)
  return {
    floor: node => floors.get(node) ?? 0,
    raise,
    entries: () => floors.entries(),
    get authors() {
      return floors.size
    },
    digests: () => digests,
  }
}

export const bucketOf = (node: NodeId): number => hashOf(node) % BUCKETS

/**
 * Hashes a node id with 32-bit FNV-1a (RFC 9923). A weak hash is enough: a node that forces a collision hides only its
 * own events, and only until it fires its next event.
 */
function hashOf(node: NodeId): number {
  let hash = 0x811c9dc5
  for (let at = 0; at < node.length; at++) hash = Math.imul(hash ^ node.charCodeAt(at), 0x01000193)
  return hash >>> 0
}

/**
 * Combines an event author's hash with `floor`, the sequence number up to which its events were delivered or skipped.
 * Returns 0 if `floor` is 0, so an author without events hashes as if absent.
 */
function mix(hash: number, floor: number): number {
  if (floor === 0) return 0
  let value = hash ^ Math.imul(floor >>> 0, 0x9e3779b1) ^ Math.imul(Math.floor(floor / 2 ** 32), 0x85ebca77)
  // The finalizer of MurmurHash3.
  value = Math.imul(value ^ (value >>> 16), 0x85ebca6b)
  value = Math.imul(value ^ (value >>> 13), 0xc2b2ae35)
  return (value ^ (value >>> 16)) >>> 0
}

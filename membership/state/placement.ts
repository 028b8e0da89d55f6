import { type NodeId, sha256 } from '../../protocol/index.ts'

/**
 * The number of hash rings in the overlay. Each ring gives a node one successor and one predecessor, so five rings form
 * a random 10-regular graph. Such a graph is highly connected (an expander).
 */
export const RINGS = 5

/** A node's position on each of the overlay's hash rings. */
export interface Placement {
  readonly node: NodeId
  readonly at: readonly number[]
}

/**
 * Computes a node's ring positions. Each ring takes 6 bytes of a single SHA-256 of the node's id, which is as good as
 * hashing once per ring. This is part of the protocol: neighbours find each other only if they compute the same
 * positions.
 */
export function placementOf(node: NodeId): Placement {
  const hash = sha256(Buffer.from(`fleetd ring ${node}`))
  return {
    node,
    at: Array.from({ length: RINGS }, (_, ring) => Number.parseInt(hash.slice(12 * ring, 12 * ring + 12), 16)),
  }
}

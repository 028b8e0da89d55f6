import { type NodeId, sha256 } from '../../protocol/index.ts'

/**
 * The number of hash rings in the overlay. Each gives a node one successor and one predecessor; five make a random
 * 10-regular graph, which is an expander.
 */
export const RINGS = 5

/** A node's position on each ring. */
export interface Placement {
  readonly node: NodeId
  readonly at: readonly number[]
}

/**
 * Computes a node's ring positions from one SHA-256 of its id, 6 bytes per ring, which is as good as separate hashes.
 * Part of the protocol: neighbours find each other only if they compute the same positions.
 */
export function placementOf(node: NodeId): Placement {
  const hash = sha256(Buffer.from(`fleetd ring ${node}`))
  return {
    node,
    at: Array.from({ length: RINGS }, (_, ring) => Number.parseInt(hash.slice(12 * ring, 12 * ring + 12), 16)),
  }
}

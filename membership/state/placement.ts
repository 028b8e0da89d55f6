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
 * Takes 6 bytes per ring from one SHA-256 of the id, which is as good as a separate hash per ring.
 * Part of the protocol: neighbours only find each other if they compute the same positions.
 */
export function placementOf(node: NodeId): Placement {
  const hash = sha256(Buffer.from(`fleetd ring ${node}`))
  return {
    node,
    at: Array.from({ length: RINGS }, (_, ring) => Number.parseInt(hash.slice(12 * ring, 12 * ring + 12), 16)),
  }
}

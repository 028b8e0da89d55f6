import type { NodeId } from '../../../protocol/index.ts'
import type { Network } from '../../network/index.ts'

/** A peer is active if data has arrived from it within this time. */
const ACTIVE_MS = 5_000
/** How long a peer that failed while it was active does not count as responsive. */
const FAILURE_MS = 120_000

/**
 * Tells which providers are worth asking at once, whatever the backoff. A link to a device that went offline looks open
 * for minutes. A host that is itself online only briefly would spend that time waiting for such links.
 */
export interface ResponsivePeers {
  isActive(peer: NodeId): boolean
  /** Whether the peer is active, and has not recently failed while active, as an overloaded peer does. */
  has(peer: NodeId): boolean
  failed(peer: NodeId): void
}

export function createResponsivePeers(network: Pick<Network, 'silentFor'>, now: () => number): ResponsivePeers {
  const failedUntil = new Map<NodeId, number>()
  const isActive = (peer: NodeId): boolean => network.silentFor(peer) < ACTIVE_MS
  return {
    isActive,
    has: peer => isActive(peer) && now() >= (failedUntil.get(peer) ?? 0),
    failed(peer) {
      if (isActive(peer)) failedUntil.set(peer, now() + FAILURE_MS)
    },
  }
}

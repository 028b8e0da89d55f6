import { timeLimit } from '../../base/time-limit.ts'
import type { ClusterDeps } from '../deps.ts'

const OFFLINE_READ_TIMEOUT_MS = 3_000

/**
 * Limits a ledger read for display on an intermittent device that is connected to no member. The read would otherwise
 * look for voters until the request times out.
 */
export function limitIfOffline(cluster: Pick<ClusterDeps, 'members' | 'network'>, signal: AbortSignal): AbortSignal {
  const members = cluster.members()
  const self = members?.members().find(({ id }) => id === cluster.network.self)
  const isOffline = self?.class === 'intermittent' && members?.links().length === 0
  return isOffline ? timeLimit(OFFLINE_READ_TIMEOUT_MS, signal) : signal
}

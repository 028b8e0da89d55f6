import type { Logger } from 'pino'
import { pause, timeLimit } from '../base/time-limit.ts'
import type { Drains } from './drains.ts'
import type { HostLock } from './host-lock.ts'
import type { Layer } from './layer.ts'

const TIMEOUT_MS = 4_000
const POLL_MS = 50

/**
 * Releases the permit of a host that is about to leave the fleet, since a permit never expires. That of a reboot is
 * kept: the host will be back, and counts as down meanwhile. Never throws, because the host leaves in any case.
 */
export async function giveUpPermit(
  { layers, drains, hostLock }: { layers: readonly Layer[]; drains: Pick<Drains, 'leave'>; hostLock: HostLock },
  log: Logger,
): Promise<void> {
  const signal = timeLimit(TIMEOUT_MS)
  await drains.leave(signal).catch(error => log.debug({ err: error }, 'failed to release the permit of the drain'))
  // Repeated, because a request that is in flight may still be granted.
  for (; !signal.aborted; await pause(POLL_MS, signal)) {
    for (const layer of layers) layer.leave()
    if (layers.every(layer => !hostLock.isHeldBy(layer.name) || layer.status().surges === true)) return
  }
  log.warn('leaving with a permit that could not be released; if this host does not return, write it off')
}

import { isHostPermit } from '../../../rollout/index.ts'
import { pause, timeLimit } from '../../base/time-limit.ts'
import type { NodeContext } from '../../cluster/node-context.ts'
import type { FollowedLedger } from '../../ledger/index.ts'
import type { HostLock } from '../host-lock.ts'
import type { Layer } from '../layer/layer.ts'
import type { Drains } from './drains.ts'

const TIMEOUT_MS = 4_000
const POLL_MS = 50

export interface GiveUpInit {
  readonly layers: readonly Layer[]
  readonly drains: Pick<Drains, 'leave'>
  readonly hostLock: HostLock
  readonly ledger: FollowedLedger
}

/**
 * Releases the permits of a host that is about to leave the fleet, since permits never expire. A reboot permit is kept:
 * the host will be back, and counts as down meanwhile. Never throws, because the host leaves in any case.
 */
export async function giveUpPermit(context: NodeContext, init: GiveUpInit): Promise<void> {
  const { log } = context
  const { layers, drains, hostLock } = init
  const signal = timeLimit(TIMEOUT_MS)
  await drains.leave(signal).catch(error => log.debug({ err: error }, 'failed to release the drain permit'))
  // Keep polling, because a permit request that is in flight may still be granted.
  for (; !signal.aborted; await pause(POLL_MS, signal)) {
    for (const layer of layers) layer.leave()
    if (layers.every(layer => !hostLock.isHeldBy(layer.name) || layer.status().surges === true))
      return releaseUnknown(context, init, signal).catch(error =>
        log.debug({ err: error }, 'failed to check the ledger for leftover permits before leaving'),
      )
  }
  log.warn(
    'this host is leaving with a permit that could not be released; if the host does not return, free the permit with "fleetctl node write-off"',
  )
}

/**
 * Releases permits that the ledger lists for this host but that none of its layers knows about. Such a permit exists if
 * a request timed out here but the voters granted it.
 */
async function releaseUnknown(
  context: NodeContext,
  { layers, ledger }: GiveUpInit,
  signal: AbortSignal,
): Promise<void> {
  const node = context.network.self
  if (layers.every(layer => layer.wanted() === null) || layers.some(layer => layer.holdsPermit())) return
  const permits = (await ledger.read(null, signal))?.permits.filter(held => held.node === node && !isHostPermit(held))
  const reason = 'the host is leaving the fleet'
  for (const { token } of permits ?? [])
    await ledger.propose({ type: 'release', node, token, outcome: 'skipped', reason, now: context.now() }, signal)
}

import * as z from 'zod'
import { decode, encode, FleetError, LIMITS, type Millis } from '../../../protocol/index.ts'
import { UNHEALTHY_HOLD_MS } from '../../../rollout/index.ts'
import { timeLimit, unlessAborted } from '../../base/time-limit.ts'
import type { NodeContext } from '../../cluster/node-context.ts'
import type { GroupLedgers } from '../../ledger/index.ts'
import { type HostLock, RESTART } from '../host-lock.ts'
import type { LayerView } from '../layer/layer.ts'
import type { Downtime } from './downtime.ts'
import { type HostPermits, permitFor, unhealthyLayer } from './host-permits.ts'

const FILE = 'reboot'
/** How long `unlock` waits for the undrain hooks, so that the request has time left to release the permit. */
const UNDRAIN_WAIT_MS = 5_000
const holderSchema = z.string().nullable()

/**
 * Manages this host's reboot permit. The permit is held until the lock holder calls `unlock` or an operator writes the
 * host off.
 */
export interface Reboots {
  /**
   * Takes a reboot permit for `holder` and drains the host. Idempotent. Throws `conflict` (retry later) or `no-quorum`.
   * Aborting the signal does not stop the drain. A failed drain is undone.
   */
  lock(holder: string, signal: AbortSignal): Promise<void>
  /**
   * Returns the host to service and releases the holder's permit. Throws `unavailable` while a layer is unhealthy or
   * still drained, but after two minutes releases the permit anyway. May also throw `no-quorum`.
   */
  unlock(holder: string, signal: AbortSignal): Promise<void>
  isLocked(): boolean
}

export interface RebootsInit {
  readonly groups: Pick<GroupLedgers, 'read'>
  readonly permits: HostPermits
  readonly hostLock: HostLock
  readonly downtime: Pick<Downtime, 'drain' | 'resume' | 'isQuiet' | 'waitingFor'>
  readonly layers: readonly Pick<LayerView, 'name' | 'health' | 'status'>[]
}

/**
 * Creates the reboot lock. The holder is stored on disk as well as in the ledger, and no layer can update while the
 * lock is held. If the ledger is recovered meanwhile, this host's `recover` permit replaces the reboot permit and must
 * be kept until the reboot is over. Throws `corrupt` if the stored holder cannot be read.
 */
export async function createReboots(
  { dataDir, network, labels, now }: NodeContext,
  init: RebootsInit,
): Promise<Reboots> {
  const { groups, permits, hostLock, layers, downtime } = init
  const bytes = await dataDir.readFile(FILE)
  let storedHolder = bytes === undefined ? null : holderSchema.parse(decode(bytes, LIMITS.record))
  if (storedHolder !== null) hostLock.resume(RESTART)
  /** When a request to release the reboot permit was first refused because the host was unhealthy. */
  let unhealthySince: Millis | undefined

  const remember = async (holder: string | null): Promise<void> => {
    if (holder === storedHolder) return
    await dataDir.writeDurably(FILE, encode(holder))
    storedHolder = holder
    if (holder === null) hostLock.end(RESTART)
    else hostLock.resume(RESTART)
  }

  /**
   * Throws `unavailable` while this host is unhealthy, because releasing its permit lets another host go down. Stops
   * throwing after `UNHEALTHY_HOLD_MS`, because a rollout that could repair the host needs the budget.
   */
  const assertHealthy = (): void => {
    const unhealthy = unhealthyLayer(layers)
    if (unhealthy === undefined && !downtime.isQuiet()) return
    unhealthySince ??= now()
    if (now() - unhealthySince >= UNHEALTHY_HOLD_MS) return
    const why =
      unhealthy === undefined
        ? `this host is not back in service yet: ${downtime.waitingFor()}`
        : `layer ${unhealthy.name} of this host is not healthy yet: ${unhealthy.health().reason}`
    throw new FleetError('unavailable', `${why}; try again`)
  }

  const drain = async (holder: string, signal: AbortSignal): Promise<void> => {
    const failures = await unlessAborted(downtime.drain(), signal)
    if (failures === undefined)
      throw new FleetError('conflict', `this host is still being drained: ${downtime.waitingFor()}; try again`)
    if (failures.length === 0) return
    // Undo the failed drain. Unless the host is healthy at once, it keeps its permit until the next request from the
    // client that asked to reboot.
    void downtime.resume()
    await reboots.unlock(holder, signal).catch(() => undefined)
    throw new FleetError('conflict', `this host cannot be drained: ${failures.join('; ')}; fix the hook`)
  }

  const reboots: Reboots = {
    isLocked: () => storedHolder !== null,
    async lock(holder, signal) {
      const { permit, answer } = await permits.take({ reboot: holder }, signal)
      if (answer.type === 'no-quorum') throw new FleetError('no-quorum', answer.reason)
      const recovered = answer.value.permits.some(held => held.node === network.self && held.kind === 'recover')
      if (permit === undefined && !(recovered && holder === storedHolder))
        throw new FleetError(
          'conflict',
          answer.type === 'refused' ? answer.refusal.reason : 'no reboot permit was granted; try again',
        )
      // Check that the permit covers every app on the host. Skip this if the same client already holds the reboot lock,
      // because no app can have started since it took the lock.
      if (permit !== undefined && holder !== storedHolder && !permits.covers(permit)) {
        await permits.release(permit.token, 'the host received a new app after the permit was granted', signal)
        throw new FleetError(
          'conflict',
          'an app was deployed to this host after its reboot permit was granted; try again',
        )
      }
      await remember(holder)
      await drain(holder, signal)
    },
    async unlock(holder, signal) {
      const value = await groups.read(labels().group, signal)
      if (value === null)
        throw new FleetError(
          'no-quorum',
          "cannot release the reboot permit: too few voters of the group's ledger responded",
        )
      const permit = permitFor(value, network.self, { reboot: holder })
      if (permit === undefined && holder !== storedHolder) return
      await unlessAborted(downtime.resume(), timeLimit(UNDRAIN_WAIT_MS, signal))
      assertHealthy()
      if (permit !== undefined) {
        const { gone, answer } = await permits.release(permit.token, 'the host is up again', signal)
        if (answer.type === 'no-quorum') throw new FleetError('no-quorum', answer.reason)
        if (!gone)
          throw new FleetError(
            'conflict',
            answer.type === 'refused'
              ? answer.refusal.reason
              : 'the ledger still lists the reboot permit after the request to release it',
          )
      }
      await remember(null)
      unhealthySince = undefined
    },
  }
  return reboots
}

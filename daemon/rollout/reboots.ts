import * as z from 'zod'
import { decode, encode, FleetError, LIMITS, type Millis, type NodeId } from '../../protocol/index.ts'
import { UNHEALTHY_HOLD_MS } from '../../rollout/index.ts'
import type { DataDir } from '../base/state/index.ts'
import type { GroupLedgers } from '../ledger/cache.ts'
import { type HostLock, RESTART } from './host-lock.ts'
import { type HostPermits, permitFor, unhealthyLayer } from './host-permits.ts'
import type { LayerView } from './layer.ts'

const FILE = 'reboot'
const holderSchema = z.string().nullable()

/** Permits for rebooting this host. One is held until its holder reports the host up, or an operator writes it off. */
export interface Reboots {
  /**
   * Resolves once a quorum confirms the holder's permit. Idempotent. Throws `conflict` (retry later) or `no-quorum`.
   */
  lock(holder: string, signal: AbortSignal): Promise<void>
  /**
   * Releases the holder's permit. Throws `no-quorum`, or `unavailable` for up to two minutes while a layer is
   * unhealthy.
   */
  unlock(holder: string, signal: AbortSignal): Promise<void>
}

export interface RebootsInit {
  readonly node: NodeId
  readonly group: () => string
  readonly groups: Pick<GroupLedgers, 'read'>
  readonly permits: HostPermits
  readonly store: Pick<DataDir, 'readFile' | 'writeDurably'>
  readonly hostLock: HostLock
  readonly layers: readonly Pick<LayerView, 'name' | 'health' | 'status'>[]
  readonly now: () => Millis
}

/**
 * The holder is also stored on disk, and the layers are blocked until it unlocks. If the ledger is recovered meanwhile,
 * this host's `recover` permit covers the reboot and must not be released before it. Throws `corrupt` if the stored
 * holder cannot be read.
 */
export async function createReboots(init: RebootsInit): Promise<Reboots> {
  const { node, group, groups, permits, store, hostLock, layers } = init
  const bytes = await store.readFile(FILE)
  let storedHolder = bytes === undefined ? null : holderSchema.parse(decode(bytes, LIMITS.record))
  if (storedHolder !== null) hostLock.resume(RESTART)
  /** When an unlock was first refused because the host was unhealthy. */
  let unhealthySince: Millis | undefined

  const remember = async (holder: string | null): Promise<void> => {
    if (holder === storedHolder) return
    await store.writeDurably(FILE, encode(holder))
    storedHolder = holder
    if (holder === null) hostLock.end(RESTART)
    else hostLock.resume(RESTART)
  }

  /**
   * Releasing the permit lets another host go down, so this one should be healthy first. If it stays unhealthy the
   * permit is released anyway, because the rollout that could repair it needs the budget.
   */
  const assertHealthy = (): void => {
    const unhealthy = unhealthyLayer(layers)
    if (unhealthy === undefined) return
    unhealthySince ??= init.now()
    if (init.now() - unhealthySince >= UNHEALTHY_HOLD_MS) return
    throw new FleetError(
      'unavailable',
      `layer ${unhealthy.name} of this host is not healthy yet: ${unhealthy.health().reason}; try again`,
    )
  }

  return {
    async lock(holder, signal) {
      const { permit, answer } = await permits.take({ reboot: holder }, signal)
      if (answer.type === 'no-quorum') throw new FleetError('no-quorum', answer.reason)
      const recovered = answer.value.permits.some(held => held.node === node && held.kind === 'recover')
      if (permit === undefined && !(recovered && holder === storedHolder))
        throw new FleetError(
          'conflict',
          answer.type === 'refused' ? answer.refusal.reason : 'no reboot permit was granted; try again',
        )
      await remember(holder)
    },
    async unlock(holder, signal) {
      const value = await groups.read(group(), signal)
      if (value === null) throw new FleetError('no-quorum', 'too few voters of the ledger answer')
      const permit = permitFor(value, node, { reboot: holder })
      if (permit === undefined && holder !== storedHolder) return
      assertHealthy()
      if (permit !== undefined) {
        const { gone, answer } = await permits.release(permit.token, 'the host is up again', signal)
        if (answer.type === 'no-quorum') throw new FleetError('no-quorum', answer.reason)
        if (!gone)
          throw new FleetError(
            'conflict',
            answer.type === 'refused' ? answer.refusal.reason : 'the permit is still held',
          )
      }
      await remember(null)
      unhealthySince = undefined
    },
  }
}

import * as z from 'zod'
import { decode, encode, FleetError, LIMITS, type Millis, type NodeId } from '../../protocol/index.ts'
import { UNWELL_FOR } from '../../rollout/index.ts'
import type { DataDir } from '../base/state/index.ts'
import type { Groups } from '../ledger/cache.ts'
import { RESTART, type Turns } from './host-lock.ts'
import { type HostPermits, permitFor, unwellLayer } from './host-permits.ts'
import type { Layer } from './layer.ts'

const FILE = 'reboot'
const holderSchema = z.string().nullable()

/** Restarts of this host, by a permit that goes back when its holder says that the host is up, or by an operator's `write-off`. */
export interface Reboots {
  /** Resolves once a quorum says that this holder has a permit; asking again changes nothing. Throws `conflict` when it is to ask later, or `no-quorum`. */
  lock(holder: string, signal: AbortSignal): Promise<void>
  /** Resolves once a quorum says that it has none (any more). Throws `unavailable` while the host is not well, for two minutes at most, or `no-quorum`. */
  unlock(holder: string, signal: AbortSignal): Promise<void>
}

export interface RebootsInit {
  readonly node: NodeId
  readonly group: () => string
  readonly groups: Pick<Groups, 'read'>
  readonly permits: HostPermits
  readonly store: Pick<DataDir, 'readFile' | 'writeDurably'>
  readonly turns: Turns
  readonly layers: readonly Pick<Layer, 'name' | 'health' | 'status'>[]
  readonly now: () => Millis
}

/**
 * Who was told that the host may restart is remembered here too, and no layer does anything until it says that the host is up: if the ledger loses its voters
 * meanwhile, the permit with which this host begins anew (`recovered`) counts for the restart, and must not be given back before it.
 * Throws `corrupt` where what is on disk cannot be read.
 */
export async function createReboots(init: RebootsInit): Promise<Reboots> {
  const { node, group, groups, permits, store, turns, layers } = init
  const bytes = await store.readFile(FILE)
  let told = bytes === undefined ? null : holderSchema.parse(decode(bytes, LIMITS.record))
  if (told !== null) turns.resume(RESTART)
  /** When a permit was first to go back and did not, because the host was not well. */
  let unwellSince: Millis | undefined

  const remember = async (holder: string | null): Promise<void> => {
    if (holder === told) return
    await store.writeDurably(FILE, encode(holder))
    told = holder
    if (holder === null) turns.end(RESTART)
    else turns.resume(RESTART)
  }

  /** A permit that goes back frees a place: whoever takes it counts on this host. One that stays ill needs the place itself, for what may mend it. */
  const assertWell = (): void => {
    const ill = unwellLayer(layers)
    if (ill === undefined) return
    unwellSince ??= init.now()
    if (init.now() - unwellSince >= UNWELL_FOR) return
    throw new FleetError(
      'unavailable',
      `layer ${ill.name} of this host is not well yet: ${ill.health().reason}; ask again`,
    )
  }

  return {
    async lock(holder, signal) {
      const { permit, answer } = await permits.take({ reboot: holder }, signal)
      if (answer.type === 'no-quorum') throw new FleetError('no-quorum', answer.reason)
      const recovered = answer.value.permits.some(held => held.node === node && held.kind === 'recover')
      if (permit === undefined && !(recovered && holder === told))
        throw new FleetError(
          'conflict',
          answer.type === 'refused' ? answer.refusal.reason : 'no permit was granted; ask again',
        )
      await remember(holder)
    },
    async unlock(holder, signal) {
      const value = await groups.read(group(), signal)
      if (value === null) throw new FleetError('no-quorum', 'too few voters of the ledger answer')
      const permit = permitFor(value, node, { reboot: holder })
      if (permit === undefined && holder !== told) return
      assertWell()
      if (permit !== undefined) {
        const { gone, answer } = await permits.giveBack(permit.token, 'the host is up again', signal)
        if (answer.type === 'no-quorum') throw new FleetError('no-quorum', answer.reason)
        if (!gone)
          throw new FleetError(
            'conflict',
            answer.type === 'refused' ? answer.refusal.reason : 'the permit is still held',
          )
      }
      await remember(null)
      unwellSince = undefined
    },
  }
}

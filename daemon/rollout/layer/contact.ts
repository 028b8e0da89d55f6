import type { ReplacementInput } from '../../../rollout/index.ts'
import { pause } from '../../base/time-limit.ts'
import type { EffectRunner } from '../effect-runner.ts'
import type { LayerMembers } from './members.ts'

const INTERVAL_MS = 2_000
/** A check that takes this long shows that the host was frozen, and so out of reach. */
const FROZEN_MS = 8_000

/** While a layer's health is in doubt, keeps checking whether its host is cut off. */
export interface ContactWatch {
  /** Call after each input. */
  update(): void
  /** Call before each input, since any of them may be the first after the host has thawed. */
  wasFrozen(): boolean
}

export function createContactWatch(
  members: Pick<LayerMembers, 'isCutOff'>,
  { spawn, signal }: Pick<EffectRunner<ReplacementInput>, 'spawn' | 'signal'>,
  isInDoubt: () => boolean,
): ContactWatch {
  let checkingSince: number | undefined
  const wasFrozen = (): boolean => checkingSince !== undefined && performance.now() - checkingSince > FROZEN_MS
  const update = (): void => {
    if (checkingSince !== undefined || signal.aborted || !isInDoubt()) return
    checkingSince = performance.now()
    spawn(async () => {
      try {
        await pause(INTERVAL_MS, signal)
        const isCutOff = !signal.aborted && isInDoubt() && (await members.isCutOff(signal))
        return isCutOff || wasFrozen() ? { type: 'cut-off' } : undefined
      } finally {
        checkingSince = undefined
        update()
      }
    })
  }
  return { update, wasFrozen }
}

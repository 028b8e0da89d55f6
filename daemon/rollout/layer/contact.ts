import type { ReplacementInput } from '../../../rollout/index.ts'
import { pause } from '../../base/time-limit.ts'
import type { EffectRunner } from '../effect-runner.ts'
import type { LayerMembers } from './members.ts'

const INTERVAL_MS = 1_000
/** Every check ends with an input, so a longer gap between inputs shows that the host was frozen. */
const FROZEN_MS = 8_000

/** While a layer's health is in doubt, keeps checking whether its host is cut off. */
export interface ContactWatch {
  /** Call after each input. */
  update(): void
  /** Call before each input with its monotonic time, since any of them may be the first after a freeze. */
  wasFrozen(atMs: number): boolean
}

export function createContactWatch(
  members: Pick<LayerMembers, 'isCutOff'>,
  { spawn, signal }: Pick<EffectRunner<ReplacementInput>, 'spawn' | 'signal'>,
  isInDoubt: () => boolean,
): ContactWatch {
  let isChecking = false
  let lastInputMs = Number.POSITIVE_INFINITY
  return {
    wasFrozen(atMs) {
      const gapMs = atMs - lastInputMs
      lastInputMs = atMs
      return gapMs > FROZEN_MS && isInDoubt()
    },
    update() {
      if (isChecking || !isInDoubt()) return
      isChecking = true
      spawn(async () => {
        try {
          await pause(INTERVAL_MS, signal)
          return { type: !signal.aborted && isInDoubt() && (await members.isCutOff(signal)) ? 'cut-off' : 'wake' }
        } finally {
          isChecking = false
        }
      })
    },
  }
}

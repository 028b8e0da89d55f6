import type { ReplacementInput } from '../../../rollout/index.ts'
import { pause } from '../../base/time-limit.ts'
import type { EffectRunner } from '../effect-runner.ts'
import type { LayerMembers } from './members.ts'

const INTERVAL_MS = 1_000
/**
 * While connectivity checks are running, each one gives the state machine an input. A gap longer than this between
 * inputs therefore means that the host was frozen.
 */
const FROZEN_MS = 8_000

/** Repeatedly checks whether this host is cut off from its peers, for as long as a layer's health is in doubt. */
export interface ContactWatch {
  /**
   * Starts checking whether this host can reach its peers, if the layer's health is in doubt. Call after each state
   * machine input.
   */
  update(): void
  /**
   * Whether the host was suspended or stalled while the layer's health is in doubt, judging by the time since the last
   * state machine input. Call this before every input, passing that input's monotonic time.
   */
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

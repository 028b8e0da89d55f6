import type { ReplacementInput } from '../../../rollout/index.ts'
import { pause } from '../../base/time-limit.ts'
import type { EffectRunner } from '../effect-runner.ts'
import type { LayerMembers } from './members.ts'

const INTERVAL_MS = 1_000
/**
 * A longer gap than this between state machine inputs means that the host was frozen, since the contact checks would
 * otherwise have produced an input.
 */
const FROZEN_MS = 8_000

/** Repeatedly checks whether this host is cut off from its peers, for as long as a layer's health is in doubt. */
export interface ContactWatch {
  /** Starts a contact check if one is needed. Call after each state machine input. */
  update(): void
  /**
   * Whether the host was frozen since the last state machine input. Call this before every input, passing that input's
   * monotonic time.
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

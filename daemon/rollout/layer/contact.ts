import type { ReplacementInput } from '../../../rollout/index.ts'
import { pause } from '../../base/time-limit.ts'
import type { EffectRunner } from '../effect-runner.ts'
import type { LayerMembers } from './members.ts'

const INTERVAL_MS = 2_000
/** A timer that is this late shows that the host was frozen, and so out of reach. */
const FROZEN_MS = 5_000

/** While a layer's health is in doubt, keeps checking whether its host is cut off. Call the result after each change. */
export function createContactWatch(
  members: Pick<LayerMembers, 'isCutOff'>,
  { spawn, signal }: Pick<EffectRunner<ReplacementInput>, 'spawn' | 'signal'>,
  isInDoubt: () => boolean,
): () => void {
  let isChecking = false
  const update = (): void => {
    if (isChecking || signal.aborted || !isInDoubt()) return
    isChecking = true
    spawn(async () => {
      try {
        const dueAt = performance.now() + INTERVAL_MS
        await pause(INTERVAL_MS, signal)
        if (performance.now() - dueAt > FROZEN_MS) return { type: 'cut-off' }
        return !signal.aborted && isInDoubt() && (await members.isCutOff(signal)) ? { type: 'cut-off' } : undefined
      } finally {
        isChecking = false
        update()
      }
    })
  }
  return update
}

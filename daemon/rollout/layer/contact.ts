import type { ReplacementInput } from '../../../rollout/index.ts'
import { pause } from '../../base/time-limit.ts'
import type { EffectRunner } from '../effect-runner.ts'
import type { LayerMembers } from './members.ts'

const INTERVAL_MS = 2_000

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
        await pause(INTERVAL_MS, signal)
        return !signal.aborted && isInDoubt() && (await members.isCutOff(signal)) ? { type: 'cut-off' } : undefined
      } finally {
        isChecking = false
        update()
      }
    })
  }
  return update
}

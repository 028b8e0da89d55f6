import type { Digest } from '../../../../protocol/index.ts'
import type { DenialCheck, World } from '../types.ts'
import { hasApps } from './read.ts'

export function createDenialCheck(world: () => World): DenialCheck {
  const blamed = new Set<Digest>()
  return {
    blame: image => void blamed.add(image),
    committed(before, value) {
      // The frozen reducer of the old format denies the image of a canary that is written off.
      const isWriteOff = !hasApps(before) && value.fenced.length > before.fenced.length
      // Unlike the daemon, the simulator does not move deadlines when a clock is set.
      const isExempt = isWriteOff || world().schedule.clocksJump
      for (const image of value.denied) {
        if (!blamed.has(image) && !isExempt) world().watch.violations.push('I12: an image that never failed is denied')
        blamed.add(image)
      }
    },
  }
}

import type { Digest } from '../../../../protocol/index.ts'
import type { DenialCheck, World } from '../types.ts'

export function createDenialCheck(world: () => World): DenialCheck {
  const blamed = new Set<Digest>()
  return {
    blame: image => void blamed.add(image),
    committed(value) {
      for (const image of value.denied) {
        if (!blamed.has(image)) world().watch.violations.push('I12: an image that never failed is denied')
        blamed.add(image)
      }
    },
  }
}

import { expect, test } from 'vitest'
import { decodeGossip } from '../../../membership/state/frames.ts'
import type { SelfVitals } from '../../../membership/state/types.ts'
import { bench } from '../support.ts'

const well: SelfVitals = { health: 'passing', reason: '', layers: [], images: [], taint: [] }

test('publishes a health report only when it changes', () => {
  const one = bench()
  const told = (vitals: SelfVitals): number =>
    [...one.give({ type: 'vitals', vitals }), ...one.pass(5_000)].filter(
      effect => effect.type === 'publish' && decodeGossip(effect.message)[0] === 'vitals',
    ).length
  // The first report is always published.
  expect(told({ ...well, health: 'unknown' })).toBe(1)
  expect(told({ ...well })).toBe(1)
  expect(told({ ...well, layers: [] })).toBe(0)
  expect(told({ ...well, taint: ['ssh'] })).toBe(1)
  expect(told({ ...well })).toBe(1)
})

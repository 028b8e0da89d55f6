import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { type Awareness, createAwareness } from '../../../membership/detector/awareness.ts'

test.each<[string, (awareness: Awareness) => void, number]>([
  ['a missed nack raises the health score by 1', each => each.missedNack(), 1],
  ['refuting a suspicion raises the health score by 1', each => each.refuted(), 1],
  ['an acked probe lowers the health score by 1', each => each.probeAnswered(), -1],
  ['an event loop stall under 250 ms leaves the health score unchanged', each => each.loopDelay(249), 0],
  ['an event loop stall of 250 ms raises the health score by 1', each => each.loopDelay(250), 1],
  ['an event loop stall of one second raises the health score by 4', each => each.loopDelay(1_000), 4],
])('%s', (_what, happen, by) => {
  const awareness = createAwareness()
  awareness.refuted()
  awareness.refuted()
  happen(awareness)
  expect(awareness.score).toBe(2 + by)
})

test("a node's local health score is always an integer from 0 to 8", async () => {
  const step = fc.oneof(
    fc.constantFrom('probeAnswered' as const, 'missedNack' as const, 'refuted' as const),
    fc.double({ min: 0, max: 1e9, noNaN: true }),
  )
  await fc.assert(
    fc.property(fc.array(step), steps => {
      const awareness = createAwareness()
      for (const each of steps) {
        if (typeof each === 'number') awareness.loopDelay(each)
        else awareness[each]()
        expect(awareness.score).toBeGreaterThanOrEqual(0)
        expect(awareness.score).toBeLessThanOrEqual(8)
        expect(Number.isInteger(awareness.score)).toBe(true)
      }
    }),
  )
})

import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import type { Millis, NodeId } from '../../../../protocol/index.ts'
import { nextDue, reinstallFor, type Taint, taintsOf, tooOldAt, withTaint } from '../../../../rollout/index.ts'

const at = (value: number): Millis => value as Millis
const taint: fc.Arbitrary<Taint> = fc.record({
  why: fc.constantFrom('manual', 'drift', 'hotfix', 'age', 'promise'),
  reason: fc.string({ maxLength: 8 }),
  by: fc.constant(''),
  at: fc.integer({ min: 0, max: 1_000 }).map(at),
  due: fc.integer({ min: 0, max: 1_000 }).map(at),
})

test('merges taints with the same cause, keeping the latest details and the first timestamp', async () => {
  await fc.assert(
    fc.property(fc.array(taint, { maxLength: 20 }), given => {
      const taints = given.reduce<Taint[]>(withTaint, [])
      expect(taintsOf(taints)).toEqual([...new Set(given.map(({ why }) => why))].sort())
      for (const kept of taints) {
        const same = given.filter(({ why }) => why === kept.why)
        expect(kept).toEqual({ ...same.at(-1)!, at: same[0]!.at })
      }
    }),
  )
})

test('a hotfix postpones automatic reinstalls, but not those that an operator requested', async () => {
  await fc.assert(
    fc.property(fc.array(taint, { maxLength: 6 }), fc.integer({ min: 0, max: 1_000 }).map(at), (given, now) => {
      const taints = given.reduce<Taint[]>(withTaint, [])
      const isDue = (then: Millis): boolean => {
        const isOpen = taints.some(({ why, due }) => why === 'hotfix' && due > then)
        return taints.some(({ due, by }) => due <= then && (by !== '' || !isOpen))
      }
      expect(reinstallFor(taints, now)?.due ?? false).toBe(isDue(now))
      const next = nextDue(taints, now)
      if (next === undefined) expect(taints.every(({ due }) => due <= now)).toBe(true)
      else expect(reinstallFor(taints, next)?.due).toBe(isDue(next))
    }),
  )
})

test('staggers age-based reinstalls across nodes, up to 10% before the maximum age', () => {
  const day = 86_400_000
  const ends = Array.from(
    { length: 200 },
    (_, index) => tooOldAt(at(0), 30 * day, `node-${index}` as NodeId, 'app') / day,
  )
  for (const end of ends) expect(end).toBeGreaterThanOrEqual(27)
  for (const end of ends) expect(end).toBeLessThanOrEqual(30)
  for (let from = 27; from < 30; from += 0.5) {
    const among = ends.filter(end => end >= from && end < from + 0.5).length
    expect(among).toBeGreaterThan(10)
  }
})

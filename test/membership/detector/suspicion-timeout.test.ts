import { expect, test } from 'vitest'
import { lan, suspicionTimeout } from '../../../membership/index.ts'

test.each([
  [10, 10, 30],
  [30, 14.8, 44.3],
  [100, 20, 60],
  [1_000, 30, 90],
  [10_000, 40, 120],
])('with %i members, a suspicion times out after %f s if confirmed and %f s if unconfirmed', (members, min, max) => {
  expect(suspicionTimeout(lan(), members, 2) / 1_000).toBeCloseTo(min, 0)
  expect(Math.abs(suspicionTimeout(lan(), members, 0) / 1_000 - max)).toBeLessThan(1)
})

test('confirmations shorten the timeout down to the minimum', () => {
  const lasts = [0, 1, 2, 3, 4].map(confirmations => suspicionTimeout(lan(), 50, confirmations))
  for (const [index, each] of lasts.entries()) expect(each).toBeLessThanOrEqual(lasts[index - 1] ?? each)
  expect(lasts[2]).toBeCloseTo(suspicionTimeout(lan(), 50, 100), 6)
  expect(lasts[4]).toBeCloseTo(lasts[2]!, 6)
})

test('uses the minimum timeout when no other member could confirm', () => {
  expect(suspicionTimeout(lan(), 2, 0)).toBe(10_000)
})

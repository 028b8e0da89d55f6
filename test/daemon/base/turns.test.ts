import { afterEach, expect, test, vi } from 'vitest'
import { inTurn, mapInTurns, sortInTurns } from '../../../daemon/base/turns.ts'

afterEach(() => vi.restoreAllMocks())

test('tasks that run at the same time share one turn in each round of the event loop', async () => {
  let mapped = 0
  // Each item takes a millisecond.
  vi.spyOn(performance, 'now').mockImplementation(() => mapped)
  const items = Array.from({ length: 100 }, (_, at) => at)
  const double = (item: number): number => {
    mapped += 1
    return 2 * item
  }
  const results = Promise.all([1, 2, 3].map(() => mapInTurns(items, double)))
  while (mapped < 300) {
    const before = mapped
    await new Promise(setImmediate)
    expect(mapped - before).toBeLessThanOrEqual(8)
  }
  expect(await results).toEqual([1, 2, 3].map(() => items.map(item => 2 * item)))
})

test('work that arrives in a burst waits for later rounds, in order', async () => {
  const done: (number | string)[] = []
  const busy = (at: number) => () => {
    for (const until = performance.now() + 9; performance.now() < until; );
    return done.push(at)
  }
  const results = [0, 1, 2].map(at => inTurn(busy(at)))
  done.push('returned')
  await Promise.all(results)
  expect(done).toEqual([0, 'returned', 1, 2])
})

test.each([0, 256, 257, 3_000])('sorting %i items in turns keeps equal ones in their order', async length => {
  const items = Array.from({ length }, (_, at) => ({ at, key: (at * 7_919) % 101 }))
  const byKey = (a: { key: number }, b: { key: number }) => a.key - b.key
  expect(await sortInTurns(items, byKey)).toEqual(items.toSorted(byKey))
})

import { afterEach, expect, test, vi } from 'vitest'
import { inTurn, mapInTurns, nextTurn, sortInTurns } from '../../../daemon/base/turns.ts'

afterEach(() => vi.restoreAllMocks())

test('concurrent tasks share one time slice per event loop iteration', async () => {
  let mapped = 0
  // Mock the clock so that mapping each item takes one millisecond.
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
    expect(mapped - before).toBeLessThanOrEqual(4)
  }
  expect(await results).toEqual([1, 2, 3].map(() => items.map(item => 2 * item)))
})

test('defers a burst of work to later event loop iterations, in order', async () => {
  const done: (number | string)[] = []
  // End the current time slice, and let each piece of work take 9 ms.
  await new Promise(setImmediate)
  vi.spyOn(performance, 'now').mockImplementation(() => 9 * done.length)
  const results = [0, 1, 2].map(at => inTurn(() => done.push(at)))
  done.push('returned')
  await Promise.all(results)
  expect(done).toEqual([0, 'returned', 1, 2])
})

test('nextTurn resolves without waiting for the backlog of queued work', async () => {
  let done = 0
  vi.spyOn(performance, 'now').mockImplementation(() => 5 * done)
  const backlog = Promise.all(Array.from({ length: 100 }, () => inTurn(() => done++)))
  await nextTurn()
  expect(done).toBeLessThan(5)
  await backlog
})

/** Counts event loop iterations until `work` resolves. Each iteration advances the mocked clock by `roundMs`. */
async function roundsUntil(work: () => Promise<unknown>, roundMs: number): Promise<number> {
  let rounds = 0
  let endedIn: number | undefined
  vi.spyOn(performance, 'now').mockImplementation(() => rounds * roundMs)
  const count = (): void => {
    if (endedIn !== undefined) return
    rounds += 1
    setImmediate(count)
  }
  setImmediate(count)
  await work()
  endedIn = rounds
  await new Promise(setImmediate)
  return endedIn
}

test('nextTurn resolves in a later event loop iteration', async () => {
  expect(await roundsUntil(nextTurn, 0)).toBe(2)
})

test('nextTurn waits only one extra iteration when the event loop is busy', async () => {
  expect(await roundsUntil(nextTurn, 100)).toBe(3)
})

test.each([0, 256, 257, 3_000])('sortInTurns is a stable sort for %i items', async length => {
  const items = Array.from({ length }, (_, at) => ({ at, key: (at * 7_919) % 101 }))
  const byKey = (a: { key: number }, b: { key: number }) => a.key - b.key
  expect(await sortInTurns(items, byKey)).toEqual(items.toSorted(byKey))
})

import { expect, test } from 'vitest'
import { snapshotStatusOf, untilSnapshotMs } from '../../../rollout/index.ts'

const MINUTE = 60_000
const taken = (minutes, copies = 2, isOffsite = false) => ({ at: minutes * MINUTE, copies, isOffsite })
const schedule = (snapshots, more = {}) => ({
  everyMs: 10 * MINUTE,
  snapshots,
  failures: undefined,
  since: 0,
  tookMs: 0,
  wantedCopies: 2,
  hasOffsite: false,
  ...more,
})
const problemAt = (minutes, ...args) => snapshotStatusOf(schedule(...args), minutes * MINUTE).problem

test('the first snapshot is due at once, and the next an interval after the last', () => {
  expect(untilSnapshotMs(schedule([]), 0)).toBe(0)
  expect(untilSnapshotMs(schedule([taken(1)]), 4 * MINUTE)).toBe(7 * MINUTE)
})

test('a snapshot from a clock that was ahead does not put off the next', () => {
  expect(untilSnapshotMs(schedule([taken(5000)]), MINUTE)).toBe(0)
})

test('failed attempts come further apart, but never than the interval', () => {
  const waitAfter = count => untilSnapshotMs(schedule([], { failures: { count, at: 0 } }), 0)
  expect([1, 2, 30].map(waitAfter)).toEqual([10_000, 20_000, 10 * MINUTE])
})

test('a snapshot is overdue after half an interval more, or at once if it has failed', () => {
  expect([14, 16].map(minutes => problemAt(minutes, [taken(0)]))).toEqual([undefined, 'overdue'])
  expect(problemAt(11, [taken(0)], { failures: { count: 1, at: 10 * MINUTE } })).toBe('overdue')
})

test('a new snapshot does not hide that earlier ones never spread', () => {
  expect(problemAt(11, [taken(0), taken(10, 0)])).toBeUndefined()
  expect(problemAt(21, [taken(0), taken(10, 1), taken(20, 0)])).toBe('too-few-copies')
  expect(problemAt(11, [taken(0), taken(10)], { hasOffsite: true })).toBe('offsite-behind')
  expect(snapshotStatusOf(schedule([taken(0, 0, true), taken(10, 0)]), 11 * MINUTE)).toMatchObject({
    at: 10 * MINUTE,
    copies: 0,
    safeAt: 0,
  })
})

test('the time in which an app was stopped does not make its dump overdue', () => {
  const pausedAt = 60 * MINUTE
  expect([60, 64, 66].map(minutes => problemAt(minutes, [taken(0)], { pausedAt }))).toEqual([
    undefined,
    undefined,
    'overdue',
  ])
})

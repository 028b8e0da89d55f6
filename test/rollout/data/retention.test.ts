import { expect, test } from 'vitest'
import { LIMITS, settings } from '../../../protocol/index.ts'
import { snapshotsToKeep } from '../../../rollout/index.ts'

const HOUR = 3_600_000
const MONDAY = Date.UTC(2027, 0, 4)
const keepOf = keep => settings.snapshotsSchema.parse({ keep }).keep
const at = (hours, more = {}) => ({ at: MONDAY + hours * HOUR, reason: 'schedule', ...more })
const kept = (snapshots, keep, now = snapshots.at(-1).at) =>
  snapshotsToKeep(snapshots, keepOf(keep), now).map(each => (each.at - MONDAY) / HOUR)

test('each period keeps its newest snapshot, and a week starts on Monday', () => {
  const snapshots = [-30, -25, -1, 0, 0.5, 1, 1.5].map(hours => at(hours))
  expect(kept(snapshots, { last: 1, hourly: 2 })).toEqual([0.5, 1.5])
  expect(kept(snapshots, { last: 1, daily: 3 })).toEqual([-25, -1, 1.5])
  expect(kept(snapshots, { last: 1, weekly: 9 })).toEqual([-1, 1.5])
})

test('nothing ages out while no snapshot is taken', () => {
  expect(kept([at(0), at(24), at(48)], { last: 1, daily: 3 }, MONDAY + 9000 * HOUR)).toEqual([0, 24, 48])
})

test('a manual snapshot stays for a week, and one from before a rollout beyond that', () => {
  const snapshots = [at(0, { reason: 'manual' }), at(1, { reason: 'deploy', before: {} }), at(2), at(3)]
  expect(kept(snapshots, { last: 1 })).toEqual([0, 1, 3])
  expect(kept(snapshots, { last: 1 }, MONDAY + 8 * 24 * HOUR)).toEqual([1, 3])
})

test('the largest policy and any number of other snapshots fit in a catalog', () => {
  const snapshots = Array.from({ length: 2000 }, (_, index) =>
    at(index / 20, index < 900 ? { reason: 'deploy', before: {} } : {}),
  )
  expect(kept(snapshots, { last: 300 }).length).toBeLessThanOrEqual(LIMITS.snapshots)
})

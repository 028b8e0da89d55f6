import { expect, test } from 'vitest'
import { currentSnapshots, snapshotForFailover } from '../../../rollout/index.ts'

const HOUR = 3_600_000
const taken = (hour, more = {}) => ({ at: hour * HOUR, kind: 'files', hosts: ['holder'], ...more })
const unreadable = hour => taken(hour, { hosts: [] })
const repository = (node, snapshots) => ({ owner: { node }, apps: ['db'], snapshots })

test('no snapshot is current once another app shares the data', () => {
  const db = repository('a', [taken(1, { isOutdated: true }), taken(2)])
  expect([currentSnapshots(db, ['db']), currentSnapshots(db, ['db', 'worker'])]).toEqual([[taken(2)], []])
})

// The app moved from a to b in hour 10, and a took a snapshot in hour 11 while it was cut off.
test.each([
  ["the lost host's newest snapshot that can be read", [taken(12), taken(13), unreadable(14)], 15, 13],
  ["its predecessor's from before the move, if it has none", [], 15, 9],
  ["its predecessor's while its first is being copied", [unreadable(12)], 15, 9],
  ["its predecessor's rather than one from an earlier stay", [taken(5, { isOutdated: true })], 15, 9],
  ['none if its holders are down', [unreadable(12), unreadable(13)], 15, undefined],
  ['none if the move was long ago', [], 100, undefined],
  ['none from before a restore', [taken(12, { isOutdated: true })], 15, undefined],
])('a failover uses %s', (_, snapshots, now, hour) => {
  const repositories = [repository('a', [taken(9), taken(11)]), repository('b', snapshots)]
  const lost = { node: 'b', apps: ['db'], arrival: { from: 'a', at: 10 * HOUR } }
  expect(snapshotForFailover(repositories, lost, now * HOUR)?.snapshot.at).toBe(hour && hour * HOUR)
})

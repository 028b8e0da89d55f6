import { expect, test } from 'vitest'
import { chooseSnapshot, originOf } from '../../../../cli/apps/data/choose.ts'
import { snapshotsBefore } from '../../../../cli/apps/data/with-data.ts'

const DAY = 86_400_000
const snapshot = (id, day, more = {}) => ({
  source: { snapshot: id },
  at: day * DAY,
  reason: 'schedule',
  host: 'new',
  ownSince: 2 * DAY,
  isOfApp: true,
  ...more,
})
const lost = { host: 'old', ownSince: null }
const chosen = (candidates, day, wanted = undefined) =>
  chooseSnapshot(candidates, wanted, 'db', { now: day * DAY }).source.snapshot

test('the default is the newest snapshot that no restore took', () => {
  expect(chosen([snapshot('a', 1), snapshot('b', 2), snapshot('c', 3, { reason: 'restore' })], 4)).toBe('b')
})

test("a lost host's snapshot comes before those of its empty successor, until a restore or for a week", () => {
  const both = [snapshot('old', 1, lost), snapshot('empty', 2)]
  expect([chosen(both, 3), chosen(both, 10)]).toEqual(['old', 'empty'])
  // By then, retention may have dropped the successor's early snapshots.
  expect(chosen([both[0], snapshot('recent', 90)], 90)).toBe('recent')
  expect(chosen([...both, snapshot('x', 2, { reason: 'restore' }), snapshot('later', 3)], 3)).toBe('later')
})

test("another replica's snapshots are not taken for a lost host's", () => {
  expect(chosen([snapshot('own', 2), snapshot('y', 3, { ...lost, isOfApp: false })], 3)).toBe('own')
})

test('an id may be shortened or in capitals, but not ambiguous', () => {
  const candidates = [snapshot('abcd01', 1), snapshot('abcd02', 2)]
  expect(chosen(candidates, 3, 'ABCD01')).toBe('abcd01')
  expect(() => chosen(candidates, 3, 'abcd')).toThrow('several snapshots start with abcd')
  expect(() => chosen(candidates, 3, '')).toThrow('there is no snapshot ""')
})

test('--from takes a group, an app of one, or a repository', () => {
  const of = from => originOf(from, { group: 'staging', app: 'db' })
  expect([of('prod'), of('prod/shop-db')]).toMatchObject([
    { group: 'prod', app: 'db' },
    { group: 'prod', app: 'shop-db' },
  ])
  expect([of('offsite'), of('s3://bucket/path')]).toMatchObject([
    { repository: null },
    { repository: 's3:s3.amazonaws.com/bucket/path' },
  ])
  expect(() => of('https://example.com')).toThrow('expected a restic repository')
  expect(() => of('rest:https://me:secret@example.com')).toThrow('cannot hold a password')
})

test('--with-data takes the snapshot from when a release was last left, and of a stack the earliest', () => {
  const before = (id, app, from, generation) => ({ id, at: generation, before: { app, from, generation } })
  const db = {
    snapshots: [
      before('first try', 'web', 'v1', 2),
      before('migration', 'web', 'v1', 5),
      before('own', 'db', 'd1', 6),
      { id: 'later', at: 9 },
    ],
  }
  const ids = (...returns) => snapshotsBefore([db], returns).map(({ snapshot }) => snapshot.id)
  expect(ids({ app: 'db', image: 'd1' })).toEqual(['own'])
  expect(ids({ app: 'db', image: 'd1' }, { app: 'web', image: 'v1' })).toEqual(['migration'])
  expect(ids({ app: 'web', image: 'v0' })).toEqual([])
})

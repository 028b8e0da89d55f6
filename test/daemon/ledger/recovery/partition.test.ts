import { expect, test } from 'vitest'
import { mayBePartitioned } from '../../../../daemon/ledger/recovery/partition.ts'
import { NODES } from '../../../rollout/ledger/fixtures.ts'

/** Each member is written as "GROUP ZONE STATUS". The members at indexes 1 to 3 are the voters of group hq. */
test.each([
  ['a whole group has vanished', ['site z alive', 'hq z failed', 'hq z failed', 'hq z failed'], true],
  ['a whole zone has vanished', ['hq a alive', 'hq a alive', 'hq b failed', 'hq b failed'], true],
  ['no member of the group is listed', ['site z alive'], true],
  ['a neighbour of the voters is alive', ['site z alive', 'hq z alive', 'hq z failed', 'hq z failed'], false],
  ['the voters have left', ['site z alive', 'hq z left', 'hq z left', 'hq z failed'], false],
  ['the group has outlived its voters', ['hq z alive'], false],
])('decides whether a network partition could explain missing voters when %s', (_, listed, expected) => {
  const members = listed
    .map(text => text.split(' '))
    .map(([group, zone, status], at) => ({ id: NODES[at], group, zone, status }))
  expect(mayBePartitioned('hq', NODES.slice(1, 4), members as never)).toBe(expected)
})

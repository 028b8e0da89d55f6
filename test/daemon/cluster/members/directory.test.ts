import { expect, test } from 'vitest'
import { createMemberDirectory } from '../../../../daemon/cluster/members/directory.ts'
import type { MemberSnapshot } from '../../../../membership/index.ts'
import { millis, type NodeId, type Plan, seededRandom } from '../../../../protocol/index.ts'
import { createPresence } from '../../../../rollout/index.ts'
import { counting } from '../../../support/counting.ts'
import { memberView } from '../../../support/members.ts'

const SIZE = 200

function directoryOf(members: readonly MemberSnapshot[]) {
  const list = counting(members)
  const directory = createMemberDirectory(seededRandom(1))
  const find = (node: NodeId) => members.find(({ id }) => id === node)
  directory.attach({ members: () => list.items, find } as never)
  return { directory, reads: list.reads }
}

const fleetWith = (status: MemberSnapshot['status']): MemberSnapshot[] =>
  Array.from({ length: SIZE }, (_, index) => memberView(`n${index}`, index % 10 === 0 ? { status } : {}))

test('finds the failed members in a single pass over the member list', () => {
  const { directory, reads } = directoryOf(fleetWith('failed'))
  expect(directory.down('default')).toHaveLength(SIZE / 10)
  expect(reads()).toBeLessThanOrEqual(SIZE)
})

test("finds which of a plan's hosts have left in a single pass over the member list", () => {
  const fleet = fleetWith('left')
  const { directory, reads } = directoryOf(fleet)
  const { isGone } = createPresence(directory)({ group: 'default' } as Plan, { monotonic: 0, steady: millis(0) })
  expect(fleet.filter(({ id }) => isGone(id))).toHaveLength(SIZE / 10)
  expect(reads()).toBeLessThanOrEqual(SIZE)
})

test("counts a plan's host as gone once it has moved to another group", () => {
  const fleet = [memberView('stays'), memberView('moved', { group: 'other' })]
  const { isGone } = createPresence(directoryOf(fleet).directory)({ group: 'default' } as Plan, {
    monotonic: 0,
    steady: millis(0),
  })
  expect(fleet.map(({ id }) => isGone(id))).toEqual([false, true])
})

test('does not count a failed member as down once a host in its group reuses its name', () => {
  const { directory } = directoryOf([
    memberView('a', { status: 'failed' }),
    memberView('a', { id: 'new-a' as NodeId }),
    memberView('b', { status: 'failed' }),
    memberView('b', { id: 'other-b' as NodeId, group: 'other' }),
  ])
  expect(directory.down('default').map(({ node }) => node)).toEqual(['id-of-b'])
})

test('a host that is still on a stop does not serve an app that runs on the asker', () => {
  const app = (layer: string, completed?: 'stopped') => ({ layer, health: 'passing', completed })
  const { directory } = directoryOf([
    memberView('asker', { layers: [app('shop'), app('idle', 'stopped')] as never }),
    memberView('behind', { layers: [app('shop', 'stopped')] as never }),
    memberView('other', { layers: [app('idle', 'stopped'), app('blog', 'stopped')] as never }),
  ])
  expect(directory.notServingByApp('default', 'id-of-asker' as NodeId)).toMatchObject([
    { node: 'id-of-behind', apps: ['shop'] },
  ])
})

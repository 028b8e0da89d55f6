import { expect, test, vi } from 'vitest'
import { createLayerMembers } from '../../../daemon/rollout/layer/members.ts'
import { awaitMemberList } from '../../../daemon/rollout/member-list.ts'
import { soon } from '../network/support.ts'

function host(voters: string[], sync: string) {
  const state = { sync, failing: [] as object[] }
  const members = { firstSync: () => state.sync, refresh: vi.fn() }
  const directory = { members: () => members, notServingByApp: () => state.failing }
  const node = { directory, network: { self: 'self' }, labels: () => ({ group: 'web' }) } as never
  return { state, members, node, known: (() => ({ voters })) as never }
}

test('a newly started host waits for its first membership sync before it counts failing members', async () => {
  const { state, node, known } = host(['self', 'a', 'b'], 'pending')
  const ledger = { host: { localKeyOf: () => undefined }, known } as never
  const unavailable = createLayerMembers(node, ledger, undefined, 'app').unavailable({} as never, true, soon())
  Object.assign(state, { sync: 'done', failing: [{ node: 'a', zone: 'z' }] })
  expect(await unavailable).toEqual([{ node: 'a', zone: 'z' }])
})

test('a metered host fetches the health reports before it counts failing members', async () => {
  const { state, members, node, known } = host(['a'], 'done')
  members.refresh.mockImplementation(() => Object.assign(state, { sync: 'pending' }))
  expect(await awaitMemberList(node, known, AbortSignal.abort())).toBe(false)
})

test.each([
  { voters: ['self'], sync: 'alone', mayAsk: true },
  { voters: ['self'], sync: 'pending', mayAsk: false },
  { voters: ['self', 'a', 'b'], sync: 'alone', mayAsk: false },
  { voters: ['a'], sync: 'alone', mayAsk: false },
  { voters: ['a'], sync: 'done', mayAsk: true },
])('a starting host may request a permit: $mayAsk (voters: $voters, first membership sync: $sync)', async each => {
  const { node, known } = host(each.voters, each.sync)
  expect(await awaitMemberList(node, known, AbortSignal.abort())).toBe(each.mayAsk)
})

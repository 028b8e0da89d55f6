import { expect, test } from 'vitest'
import { Paths } from '../../../../daemon/host/private-network/paths.ts'
import { Peers } from '../../../../daemon/host/private-network/peers.ts'

const network = { key: 'key', port: 7946, blocks: ['10.48.1.0'], apps: [] }
const member = (id: string, more = {}) => ({
  id,
  name: id,
  group: 'web',
  status: 'alive',
  addresses: [],
  network,
  ...more,
})
const today = Math.floor(Date.now() / 86_400_000)

function peersOf(stored: object[] = []) {
  const state = { members: [] }
  const sources = { self: 'self', members: () => state.members, group: () => 'web', isRevoked: id => id === 'revoked' }
  return { state, peers: new Peers(sources, stored) }
}

test('only the members of the group that are neither revoked nor gone are peers', () => {
  const { state, peers } = peersOf()
  state.members = [
    ...['self', 'a', 'revoked'].map(id => member(id)),
    member('other', { group: 'staging' }),
    member('gone', { status: 'left' }),
    member('old', { network: undefined }),
  ]
  expect(peers.current().map(({ id }) => id)).toEqual(['a'])
})

test('a stored peer counts until it is listed, revoked or several days old', () => {
  const stored = [member('a', { day: today }), member('revoked', { day: today }), member('stale', { day: today - 5 })]
  const { state, peers } = peersOf(stored)
  expect(peers.current()).toMatchObject([{ id: 'a', isReachable: false }])
  state.members = [member('a', { status: 'left' })]
  expect([peers.current(), peers.toStore()]).toEqual([[], []])
})

test('a change of the member list counts only if it concerns the network', () => {
  const { state, peers } = peersOf()
  state.members = [member('a')]
  peers.snapshot()
  state.members = [member('a', { tags: { rack: '2' } })]
  expect(peers.haveChanged()).toBe(false)
  state.members = [member('a', { addresses: ['192.0.2.1:7946'] })]
  expect(peers.haveChanged()).toBe(true)
})

test.for([
  [1300, 'too-large'],
  [0, 'silent'],
])('a path that passes %i bytes is reported as %s after four rounds, until it recovers', async ([largest, fault]) => {
  const paths = new Paths(async (_, bytes) => bytes <= largest)
  const faults = []
  for (let round = 0; round < 5; round++) {
    if (round === 4) largest = 1420
    await paths.testSome(['10.48.1.1'], 1420)
    faults.push(paths.faultOf('10.48.1.1'))
  }
  expect(faults).toEqual([undefined, undefined, undefined, fault, undefined])
})

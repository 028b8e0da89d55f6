import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import type { NodeId } from '../../../protocol/index.ts'
import { assignReplicas, type ReplicaHost } from '../../../rollout/index.ts'

const host = (name: string, rest: Partial<ReplicaHost> = {}): ReplicaHost => ({
  node: name as NodeId,
  zone: 'z',
  matches: true,
  state: 'up',
  replica: 'none',
  load: 0,
  ...rest,
})
const serving = (name: string, rest: Partial<ReplicaHost> = {}) => host(name, { replica: 'serving', ...rest })
const assign = (replicas: number, current: string[], hosts: ReplicaHost[], pinned = false) =>
  assignReplicas({ replicas, pinned }, current as NodeId[], hosts)

test('spreads replicas across zones first, and then prefers hosts with fewer apps', () => {
  const hosts = [host('a', { load: 1 }), host('b'), host('c', { zone: 'y', load: 5 })]
  expect(assign(2, [], hosts).assignment).toEqual(['b', 'c'])
})

test.each([
  ['down', ['a'], []],
  ['lost', ['b'], []],
  ['vacating', ['b'], ['a']],
] as const)(
  'when host "a" is %s, its replica is assigned to %j, unless the replica is pinned to "a"',
  (state, assignment, outgoing) => {
    const hosts = [serving('a', { state }), host('b')]
    expect(assign(1, ['a'], hosts)).toEqual({ assignment, outgoing })
    expect(assign(1, ['a'], hosts, true)).toEqual({ assignment: ['a'], outgoing: [] })
  },
)

test('keeps a migrating replica until a replacement is serving', () => {
  const from = serving('a', { state: 'vacating' })
  expect(assign(1, ['a', 'b'], [from, host('b', { replica: 'present' })]).outgoing).toEqual(['a'])
  expect(assign(1, ['a', 'b'], [from, host('b', { state: 'down' })]).outgoing).toEqual(['a'])
  expect(assign(1, ['a', 'b'], [from, serving('b')])).toEqual({ assignment: ['b'], outgoing: [] })
  expect(assign(1, ['a'], [from, host('b', { matches: false })]).assignment).toEqual(['a'])
})

test('scaling down first removes the replicas that are not serving', () => {
  expect(assign(1, ['a', 'b'], [host('a', { replica: 'present' }), serving('b', { load: 9 })]).assignment).toEqual([
    'b',
  ])
})

const anyHosts = fc
  .array(
    fc.record({
      zone: fc.constantFrom('x', 'y', 'z'),
      matches: fc.constantFrom(true, true, true, false),
      state: fc.constantFrom('up', 'up', 'down', 'vacating', 'lost'),
      replica: fc.constantFrom('serving', 'present', 'none'),
      load: fc.nat(3),
      isAssigned: fc.boolean(),
    }),
  )
  .map(all => all.map((each, at) => ({ ...each, node: `n${at}` as NodeId })))
const anyCount = fc.integer({ min: 1, max: 6 })

test('assigns as many replicas as possible without needless moves', async () => {
  await fc.assert(
    fc.property(anyHosts, anyCount, fc.boolean(), (hosts, replicas, pinned) => {
      const current = hosts.filter(({ isAssigned }) => isAssigned).map(({ node }) => node)
      const { assignment } = assign(replicas, current, hosts, pinned)
      const usable = hosts.filter(({ matches, state, isAssigned }) => matches && (isAssigned || state === 'up'))
      const staying = usable.filter(
        ({ state, isAssigned }) => isAssigned && (pinned || state === 'up' || state === 'down'),
      )
      expect(assignment).toHaveLength(Math.min(replicas, usable.length))
      for (const some of [usable, staying])
        expect(some.filter(({ node }) => assignment.includes(node))).toHaveLength(Math.min(replicas, some.length))
      expect(assign(replicas, assignment, hosts, pinned).assignment).toEqual(assignment)
      expect(assign(replicas, current, hosts.toReversed(), pinned).assignment).toEqual(assignment)
    }),
    { numRuns: 500 },
  )
})

test("balances a new app's replicas across the zones that have free hosts", async () => {
  await fc.assert(
    fc.property(anyHosts, anyCount, (some, replicas) => {
      const hosts = some.map(({ node, zone, load }) => host(node, { zone, load }))
      const { assignment } = assign(replicas, [], hosts)
      const inZoneOf = (one: ReplicaHost) =>
        hosts.filter(({ node, zone }) => zone === one.zone && assignment.includes(node)).length
      for (const free of hosts.filter(({ node }) => !assignment.includes(node)))
        expect(Math.max(...hosts.map(inZoneOf))).toBeLessThanOrEqual(inZoneOf(free) + 1)
    }),
  )
})

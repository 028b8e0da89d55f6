import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import type { NodeId } from '../../../protocol/index.ts'
import { type ReplicaHost, spreadReplicas } from '../../../rollout/index.ts'

/** A host's zone is the first letter of its name. */
const host = (node: string, rest: Partial<ReplicaHost> = {}): ReplicaHost => ({
  node: node as NodeId,
  zone: node[0]!,
  matches: true,
  state: 'up',
  replica: 'serving',
  load: 0,
  ...rest,
})
const CROWDED = ['a1', 'a2'] as NodeId[]

test('the replica that does not serve is the one that moves', () =>
  expect(spreadReplicas(CROWDED, [host('a1', { replica: 'present' }), host('a2'), host('b1')])).toEqual(['a2', 'b1']))

test.each<Partial<ReplicaHost>>([
  { state: 'down' },
  { state: 'vacating' },
  { matches: false },
  { lacksMemory: true },
  { lacksPort: true },
  { failureRank: 0 },
])('no replica moves to a host with %o', unfit =>
  expect(spreadReplicas(CROWDED, [host('a1'), host('a2'), host('b1', unfit)])).toEqual(CROWDED),
)

test('zones end up as even as their hosts allow, and no zone both gives and takes', () => {
  const hostsOf = fc.array(fc.record({ zone: fc.constantFrom('a', 'b', 'c'), has: fc.boolean(), load: fc.nat(3) }))
  fc.assert(
    fc.property(hostsOf, drawn => {
      const hosts = drawn.map(({ zone, load }, at) => host(`${zone}${at}`, { load }))
      const before = hosts.filter((_, at) => drawn[at]!.has).map(({ node }) => node)
      const after = spreadReplicas(before, hosts)
      const countIn = (zone: string): number => after.filter(node => node[0] === zone).length
      const most = Math.max(...['a', 'b', 'c'].map(countIn))
      expect(after).toHaveLength(before.length)
      for (const { node, zone } of hosts) if (!after.includes(node)) expect(most - countIn(zone)).toBeLessThan(2)
      const giving = before.filter(node => !after.includes(node)).map(node => node[0])
      expect(after.filter(node => !before.includes(node) && giving.includes(node[0]))).toEqual([])
    }),
  )
})

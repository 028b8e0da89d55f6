import * as fc from 'fast-check'
import { expect, test, vi } from 'vitest'
import { createMemberDirectory } from '../../../../daemon/cluster/members/directory.ts'
import { followMembers, MemberIndex } from '../../../../daemon/cluster/members/member-index.ts'
import type { MemberSnapshot } from '../../../../membership/index.ts'
import { type LayerStatus, type NodeId, seededRandom } from '../../../../protocol/index.ts'
import {
  type Bench,
  bench,
  dismissal,
  healthReport,
  nodeNumber,
  record,
  suspicion,
} from '../../../membership/support.ts'
import { caseCount } from '../../../sim/seeds.ts'

const HOUR_MS = 3_600_000
const SYSTEM: LayerStatus = { layer: 'os', digest: null, version: null, state: 'running', progress: 1, wholeHost: true }

function follow({ machine }: Bench) {
  const find = vi.fn((node: NodeId) => machine.member(node))
  return { index: followMembers({ changes: machine.changes, find }), find }
}

function fleetOf(size: number): Bench {
  const one = bench()
  for (let at = 1; at < size; at++) one.hear({ kind: 'record', statement: record(nodeNumber(at), { name: `n${at}` }) })
  return one
}

test('a health update from one member refreshes its index entry without scanning the member list', () => {
  const one = fleetOf(300)
  const { index, find } = follow(one)
  const members = vi.fn(() => index().all())
  const directory = createMemberDirectory(seededRandom(1))
  directory.attach({ members, find: (node: NodeId) => index().find(node) } as never, index)
  expect(directory.sizeOf('g')).toBe(300)
  find.mockClear()
  one.hear({ kind: 'vitals', statement: healthReport(nodeNumber(7), { drained: 'disk' }) })
  expect(directory.notServing('g', one.self)).toEqual([{ node: nodeNumber(7), zone: 'z' }])
  expect([directory.hasGroup('g'), directory.sizeOf('g'), directory.isSystem('g', 'os')]).toEqual([true, 300, false])
  expect(find.mock.calls).toEqual([[nodeNumber(7)]])
  expect(members).not.toHaveBeenCalled()
})

test('returns the same cached member array until a member changes', () => {
  const one = fleetOf(3)
  const { index } = follow(one)
  const before = index().all()
  one.give({ type: 'heard', peer: nodeNumber(1) })
  expect(index().all()).toBe(before)
  one.hear({ kind: 'vitals', statement: healthReport(nodeNumber(1)) })
  expect(index().all()).not.toBe(before)
})

const sorted = (members: readonly MemberSnapshot[]) => members.toSorted((a, b) => (a.id < b.id ? -1 : 1))

const contentsOf = (index: MemberIndex) => ({
  lists: [index.all(), index.named('a'), index.named('b'), index.successors()].map(sorted),
  groups: index
    .groups()
    .sort()
    .map(group => [group, sorted(index.inGroup(group)), sorted(index.impaired(group)), index.isSystem(group, 'os')]),
})

const REPLACES = { node: nodeNumber(1), host: 'h', claim: new Uint8Array() }

/** The events that the property test picks from. Each takes a target node and an increasing sequence number. */
const STEPS: readonly ((one: Bench, node: NodeId, seq: number) => unknown)[] = [
  ...[
    { name: 'a' },
    { name: 'b', group: 'other' },
    { name: 'a', class: 'intermittent' as const },
    { name: 'b', presence: 'left' as const },
    { name: 'b', replaces: REPLACES },
  ].map(change => (one: Bench, node: NodeId, epoch: number) => {
    one.hear({ kind: 'record', statement: record(node, { ...change, epoch }, one.now) })
  }),
  (one, node, seq) =>
    one.hear({ kind: 'vitals', statement: healthReport(node, { seq, layers: [SYSTEM], health: 'failing' }) }),
  (one, node, seq) => one.hear({ kind: 'vitals', statement: healthReport(node, { seq }) }),
  (one, node) => {
    const statement = suspicion(
      node,
      { epoch: one.machine.record(node)?.body.epoch ?? 1, evidence: 'refused' },
      one.now,
    )
    one.hear({ kind: 'suspicion', statement, observer: one.self })
  },
  (one, node) => {
    const statement = dismissal(node, { epoch: one.machine.record(node)?.body.epoch ?? 1, prune: true })
    one.hear({ kind: 'dismissal', statement })
  },
  (one, node) => one.give({ type: 'heard', peer: node }),
  (one, node) => one.give({ type: 'revoked', node }),
  (one, _node, seq) =>
    one.give({ type: 'health-report', healthReport: { ...healthReport(one.self).body, reason: `${seq}` } }),
  one => one.pass(5_000),
  one => {
    one.now += 25 * HOUR_MS
    one.give({ type: 'wake', late: 0 })
  },
]

test('the index and counts match the member list after any sequence of events', async () => {
  const steps = fc.array(fc.tuple(fc.constantFrom(...STEPS), fc.integer({ min: 1, max: 3 })), {
    minLength: 30,
    maxLength: 60,
  })
  await fc.assert(
    fc.property(steps, all => {
      const one = fleetOf(4)
      const { index } = follow(one)
      for (const [at, [step, node]] of all.entries()) {
        step(one, nodeNumber(node), at + 2)
        const listed = one.machine.members()
        const count = (...statuses: string[]) => listed.filter(({ status }) => statuses.includes(status)).length
        expect(contentsOf(index())).toEqual(contentsOf(new MemberIndex(listed)))
        expect(one.machine.stats()).toMatchObject({
          alive: count('alive', 'suspect'),
          failed: count('failed'),
          left: count('left'),
        })
      }
    }),
    { numRuns: caseCount(40) },
  )
})

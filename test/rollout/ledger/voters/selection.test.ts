import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import type { NodeId } from '../../../../protocol/index.ts'
import {
  chooseWithoutSilent,
  type Electorate,
  majorityOf,
  nextVoters,
  type VoterCandidate,
  votersAfterLeave,
} from '../../../../rollout/index.ts'
import { NODES } from '../fixtures.ts'

const steady = (index: number, zone = 'z', group = 'web'): VoterCandidate => ({
  node: NODES[index]!,
  zone,
  group,
  here: true,
  steady: true,
})
const one = NODES.slice(0, 1)
const grow = (
  group: string,
  voters: readonly NodeId[],
  candidates: readonly VoterCandidate[],
  gone: readonly number[] = [],
) => nextVoters({ ...electorate(voters, candidates, gone), group })
const DELAY_MS = 120_000
/** Builds the input for voter selection. `absent` gives, by node index, how long a node has been unreachable, in ms. */
const electorate = (
  voters: readonly NodeId[],
  candidates: readonly VoterCandidate[],
  gone: readonly number[] = [],
  absent: Readonly<Record<number, number>> = {},
): Electorate => ({
  group: 'web',
  voters,
  candidates,
  isGone: node => gone.includes(NODES.indexOf(node)),
  absentMs: node => absent[NODES.indexOf(node)] ?? 0,
  replaceAfterMs: DELAY_MS,
})
const all = (...indices: number[]): VoterCandidate[] => indices.map(index => steady(index))
const nodes = (...indices: number[]): NodeId[] => indices.map(index => NODES[index]!)

test('the voter set grows from one to three and then five as members join', () => {
  expect(grow('web', one, [steady(0)])).toBeUndefined()
  expect(grow('web', one, [steady(0), steady(1)])).toBeUndefined()
  expect(grow('web', one, [steady(0), steady(1), steady(2)])).toEqual(NODES.slice(0, 3))
  expect(
    grow(
      'web',
      NODES.slice(0, 3),
      [0, 1, 2, 3, 4, 5].map(index => steady(index)),
    ),
  ).toEqual(NODES.slice(0, 5))
  expect(
    grow(
      'web',
      NODES.slice(0, 5),
      [0, 1, 2, 3, 4, 5, 6].map(index => steady(index)),
    ),
  ).toBeUndefined()
})

test("spreads voters across zones and prefers the group's own members", () => {
  const chosen = grow('web', one, [steady(0, 'a'), steady(1, 'a'), steady(2, 'a'), steady(3, 'b'), steady(4, 'c')])!
  expect(chosen.slice(0, 3)).toEqual([NODES[0], NODES[3], NODES[4]])
  expect(grow('web', one, [steady(0), steady(1, 'b', 'db'), steady(2), steady(3)])).toEqual([
    NODES[0],
    NODES[2],
    NODES[3],
  ])
})

test('does not add voters while the only voter is unreachable or too few members are stable', () => {
  expect(grow('web', one, [{ ...steady(0), steady: false, here: false }, steady(1), steady(2)])).toBeUndefined()
  expect(grow('web', one, [steady(0), { ...steady(1), steady: false, here: false }, steady(2)])).toBeUndefined()
})

test('replaces a departed voter, even if it is still reachable', () => {
  expect(grow('web', nodes(0, 1, 2), all(0, 1, 3), [2])).toEqual(nodes(0, 1, 3))
  expect(grow('web', nodes(0, 1, 2), all(0, 1, 2, 3), [2])).toEqual(nodes(0, 1, 3))
  expect(grow('web', nodes(0, 1, 2, 3, 4), all(0, 1, 2, 5), [3, 4])).toEqual(nodes(0, 1, 2))
  expect(grow('web', nodes(0, 1, 2, 3, 4), all(0, 1, 2, 5, 6), [3, 4])).toEqual(nodes(0, 1, 2, 5, 6))
})

test('does not change the voters unless a majority of them is reachable', () => {
  expect(grow('web', nodes(0, 1, 2), all(0, 3, 4, 5), [1, 2])).toBeUndefined()
  expect(grow('web', one, all(1, 2, 3), [0])).toBeUndefined()
})

test('adds only stable members to a healthy voter set', async () => {
  await fc.assert(
    fc.property(
      fc.shuffledSubarray([1, 3, 5] as const, { minLength: 1, maxLength: 1 }),
      fc.array(fc.record({ steady: fc.boolean(), zone: fc.constantFrom('a', 'b', 'c') }), {
        minLength: 7,
        maxLength: 7,
      }),
      ([count], flags) => {
        const voters = NODES.slice(0, count)
        const candidates = flags.map((flag, index) => ({
          node: NODES[index]!,
          group: 'web',
          here: flag.steady || index < count!,
          zone: flag.zone,
          steady: flag.steady || index < count!,
        }))
        const next = grow('web', voters, candidates)
        if (next === undefined) return
        const zonesOf = (nodes: readonly NodeId[]) => new Set(nodes.map(node => flags[NODES.indexOf(node)]!.zone)).size
        if (next.length === voters.length) expect(zonesOf(next)).toBeGreaterThan(zonesOf(voters))
        else expect(next.slice(0, voters.length)).toEqual(voters)
        expect([3, 5]).toContain(next.length)
        expect(new Set(next).size).toBe(next.length)
        expect(next.every(node => candidates.find(candidate => candidate.node === node)!.steady)).toBe(true)
      },
    ),
  )
})

test('a sole voter that is often offline can still add voters while it is reachable', () => {
  const laptop = { ...steady(0), steady: false }
  expect(grow('web', one, [laptop, steady(1), steady(2)])).toEqual(NODES.slice(0, 3))
})

const THREE = nodes(0, 1, 2)
const FIVE = nodes(0, 1, 2, 3, 4)

test('the voter set shrinks when a voter is gone and no member can replace it', () => {
  expect(grow('web', FIVE, all(0, 1, 2, 3), [4])).toEqual(THREE)
  expect(grow('web', THREE, all(0, 1), [2])).toEqual(one)
})

test('removes the least suitable voters first when the voter set shrinks', () => {
  expect(grow('web', THREE, [{ ...steady(0), intermittent: true }, steady(1, 'z', 'db')], [2])).toEqual(nodes(1))
  expect(grow('web', THREE, [steady(0, 'z', 'db'), steady(1)], [2])).toEqual(nodes(1))
  const zoned = [steady(0, 'a'), steady(1, 'a'), steady(2, 'b'), steady(3, 'c')]
  expect(grow('web', FIVE, zoned, [4])).toEqual(nodes(0, 2, 3))
})

test('replaces a departed voter even while another voter is unreachable', () => {
  expect(grow('web', FIVE, all(0, 1, 2, 5, 6), [4])).toEqual(nodes(0, 1, 2, 5, 6))
  expect(grow('web', FIVE, all(0, 1, 2, 5), [4])).toEqual(nodes(0, 1, 2, 5, 3))
  expect(grow('web', FIVE, all(0, 1, 2), [4])).toEqual(THREE)
})

test('replaces a failed voter sooner when the quorum is at risk', () => {
  const ofFive = (ms: number) => nextVoters(electorate(FIVE, all(0, 1, 2, 3, 5), [], { 4: ms }))
  expect([ofFive(DELAY_MS - 1), ofFive(DELAY_MS)]).toEqual([undefined, nodes(0, 1, 2, 3, 5)])
  const ofThree = (ms: number) => nextVoters(electorate(THREE, all(0, 1, 3), [], { 2: ms }))
  expect([ofThree(DELAY_MS / 4 - 1), ofThree(DELAY_MS / 4)]).toEqual([undefined, nodes(0, 1, 3)])
})

test('waits five times as long to remove a failed voter if no member can replace it', () => {
  const after = (ms: number, ...more: VoterCandidate[]) =>
    nextVoters(electorate(THREE, [...all(0, 1), ...more], [], { 2: ms }))
  expect([after(5 * DELAY_MS - 1), after(5 * DELAY_MS)]).toEqual([undefined, one])
  expect(after(99 * DELAY_MS, { ...steady(2), here: false, steady: false, intermittent: true })).toBeUndefined()
})

test('when a voter leaves, the new voter set contains only reachable members that are staying', () => {
  const after = (...args: Parameters<typeof electorate>) => votersAfterLeave(electorate(...args), NODES[0]!)
  expect(after(one, all(0, 1))).toEqual(nodes(1))
  expect(after(FIVE, all(0, 1, 2, 3, 4))).toEqual(nodes(1, 2, 3))
  expect(after(THREE, all(0, 1, 2), [1])).toEqual(nodes(2))
  expect(after(THREE, all(0, 2))).toEqual(nodes(2))
  expect(after(one, [steady(0), steady(1, 'z', 'db')])).toEqual(nodes(1))
  expect(after(one, [steady(0), { ...steady(1), steady: false, intermittent: true }])).toEqual(nodes(1))
  expect(after(one, all(0, 1), [1])).toBeUndefined()
})

test('a voter change never lowers fault tolerance or triggers a second change', async () => {
  const state = fc.record({ here: fc.boolean(), gone: fc.boolean(), ms: fc.nat(6 * DELAY_MS) })
  await fc.assert(
    fc.property(fc.constantFrom(1, 3, 5, 7), fc.array(state, { minLength: 7, maxLength: 7 }), (count, states) => {
      const where = (wanted: (each: (typeof states)[number]) => boolean): number[] =>
        states.flatMap((each, index) => (wanted(each) ? [index] : []))
      const absent = Object.fromEntries(states.map(({ ms }, index) => [index, ms]))
      const before = electorate(
        NODES.slice(0, count),
        all(...where(each => each.here)),
        where(each => each.gone),
        absent,
      )
      const next = nextVoters(before)
      if (next === undefined) return
      const live = nodes(...where(each => each.here && !each.gone))
      const margin = (set: readonly NodeId[]) => set.filter(node => live.includes(node)).length - majorityOf(set.length)
      expect(next.length % 2).toBe(1)
      expect(next.some(before.isGone)).toBe(false)
      expect(margin(next)).toBeGreaterThanOrEqual(Math.max(0, margin(before.voters)))
      expect(nextVoters({ ...before, voters: next })).toBeUndefined()
    }),
    { numRuns: 2_000 },
  )
})

test.each([5, 50, 100])(
  'five hosts keep a voter quorum when a host dies every minute and is replaced after %i s',
  bootSeconds => {
    const id = (index: number) => `host-${index}` as NodeId
    const killedAt = (node: NodeId): number => (Number(node.slice(5)) + 1) * 60
    let voters: readonly NodeId[] = [0, 1, 2, 3, 4].map(id)
    for (let second = 0; second < 3_600; second += 2) {
      const launched = 5 + Math.max(0, Math.floor((second - bootSeconds) / 60))
      const alive = Array.from({ length: launched }, (_, index) => id(index)).filter(node => killedAt(node) > second)
      expect(voters.filter(voter => alive.includes(voter)).length).toBeGreaterThanOrEqual(majorityOf(voters.length))
      const candidates = alive.map(node => ({ ...steady(0), node }))
      const absentMs = (node: NodeId): number => (second - killedAt(node)) * 1_000
      voters = nextVoters({ ...electorate(voters, candidates), absentMs }) ?? voters
    }
  },
)

const borrowed = (...indices: number[]): VoterCandidate[] => indices.map(index => steady(index, 'z', 'hq'))

test('drops voters borrowed from other groups once the group has three stable members', () => {
  const two = [...borrowed(0, 1, 2), ...all(3, 4)]
  expect(grow('web', FIVE, [...two, { ...steady(5), steady: false }])).toBeUndefined()
  expect(grow('web', FIVE, [...two, steady(5)])).toEqual(nodes(3, 4, 5))
  expect(grow('web', nodes(3, 4, 5), [...two, ...all(5, 6)])).toBeUndefined()
})

test('a group of three borrows a voter from another group until its failed member returns', () => {
  const away = [...all(0, 1), { ...steady(2), here: false, steady: false }, ...borrowed(3, 4, 5)]
  expect(nextVoters(electorate(THREE, away, [], { 2: DELAY_MS }))).toEqual(nodes(0, 1, 3))
  expect(grow('web', nodes(0, 1, 3), away)).toBeUndefined()
  expect(grow('web', nodes(0, 1, 3), [...all(0, 1, 2), ...borrowed(3, 4, 5)])).toEqual(THREE)
})

test('a voter that is briefly unreachable does not shrink the voter set', () => {
  const members = [...all(0, 1, 2), { ...steady(3), here: false, steady: false }]
  const after = (ms: number) => nextVoters(electorate(FIVE, members, [], { 3: ms, 4: DELAY_MS }))
  expect([after(1_000), after(DELAY_MS / 4)]).toEqual([undefined, THREE])
})

test('excludes unresponsive members from a new voter set, unless that would shrink the set', () => {
  const without = (...silent: number[]) =>
    chooseWithoutSilent(nextVoters, electorate(THREE, all(0, 1, 2, 3, 4, 5)), nodes(...silent))
  expect(without(3)).toEqual(nodes(0, 1, 2, 4, 5))
  expect(without(1, 2, 3, 4, 5)).toBeUndefined()
})

import { expect, test } from 'vitest'
import type { NodeId, Plan } from '../../../protocol/index.ts'
import { nextVoters, overBudget } from '../../../rollout/index.ts'
import { counting } from '../../support/counting.ts'

const SIZE = 400
const NODES = Array.from({ length: SIZE }, (_, index) => `node-${index}` as NodeId)

test("checking the zone limit reads the plan's host list only once, however many hosts are down", () => {
  const roster = counting(NODES)
  const plan = { roster: roster.items, zones: { cap: SIZE, names: ['a'], of: NODES.map(() => 0) } } as Plan
  const unavailable = NODES.slice(SIZE / 2).map(node => ({ node, zone: 'a' }))
  const request = { node: NODES[0]!, zone: 'a', unavailable }
  expect(overBudget({ permits: [], fenced: [] }, plan, request, SIZE)).toBeUndefined()
  expect(roster.reads()).toBeLessThanOrEqual(SIZE)
})

test('voter selection scans the candidates in time linear in the group size', () => {
  const candidates = counting(NODES.map(node => ({ node, zone: 'a', group: 'web', here: true, steady: true })))
  const voters = nextVoters({
    group: 'web',
    voters: [NODES[0]!],
    candidates: candidates.items,
    replaceAfterMs: 60_000,
    isGone: () => false,
    absentMs: () => 0,
  })
  expect(voters).toHaveLength(5)
  expect(candidates.reads()).toBeLessThanOrEqual(20 * SIZE)
})

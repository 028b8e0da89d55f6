import { expect, test } from 'vitest'
import type { NodeId } from '../../../protocol/index.ts'
import type { Duty, Pacing } from '../../../rollout/duties/duty.ts'
import { createDuties, GROUP_DUTIES } from '../../../rollout/index.ts'
import { knownPlans, NODES, NOW } from '../ledger/fixtures.ts'
import { ledgerWith } from '../ledger/formats.ts'
import { group } from '../ledger/group.ts'
import { NO_QUORUM, TestVoter } from './voter.ts'

const [a, b, c, d] = NODES as [NodeId, NodeId, NodeId, NodeId]
const MINUTE = 60_000
const value = ledgerWith()

/** A duty for which each generation in `due` is due. */
const dutyFor = (due: number[], pacing: Partial<Pacing> = {}): Duty => ({
  name: 'test',
  pacing: { everyMs: 500, takesTurns: true, timeoutMs: 5_000, retryMs: 3_000, ...pacing },
  applies: ({ value, self }) => value.voters.includes(self),
  start: () => ({
    look: () =>
      due.map(generation => ({ type: 'due', key: `${generation}`, action: { type: 'soaked', generation, now: NOW } })),
  }),
})
const generations = ({ asked }: TestVoter) => asked.map(action => action.type === 'soaked' && action.generation)

test('each live voter waits two seconds longer than the one before it', () => {
  const third = (): TestVoter => new TestVoter([dutyFor([1])], { self: c })
  const voter = third().observe(value)
  expect([voter.wait(3_999).asked.length, voter.wait(1).asked.length]).toEqual([0, 1])
  const second = third().list(a, { status: 'failed' }).observe(value)
  expect([second.wait(1_999).asked.length, second.wait(1).asked.length]).toEqual([0, 1])
})

test("what stops being due before this voter's turn is not proposed, and waits a whole turn if it returns", () => {
  const due = [1]
  const voter = new TestVoter([dutyFor(due)], { self: b }).observe(value).wait(1_500)
  due.pop()
  voter.wait(1_000)
  due.push(1)
  expect(voter.wait(2_499).asked).toEqual([])
  expect(generations(voter.wait(1))).toEqual([1])
})

test('a proposal that fails holds up no other, and is retried after a pause', () => {
  const voter = new TestVoter([dutyFor([1, 2])]).observe(value)
  expect(generations(voter.wait(2_999))).toEqual([1, 2])
  expect(generations(voter.wait(1))).toEqual([1, 2, 1, 2])
  expect(voter.done).toEqual([])
})

test('a duty has one proposal in flight, and holds up no other duty', () => {
  const voter = new TestVoter([dutyFor([1, 2]), { ...dutyFor([3]), name: 'other' }])
  voter.answer = action => ('generation' in action && action.generation === 1 ? undefined : NO_QUORUM)
  expect(generations(voter.observe(value).wait(3_000).observe(value))).toEqual([1, 3, 3])
  voter.input({ type: 'answered', duty: 'test', outcome: NO_QUORUM })
  expect(generations(voter.wait(0))).toEqual([1, 3, 3, 2])
})

test('a node that has lost its vote still reports its last proposal, and then rests', () => {
  const voter = new TestVoter([dutyFor([1, 2])])
  voter.answer = () => undefined
  voter.observe(value).observe({ ...value, voters: [b] })
  voter.input({ type: 'answered', duty: 'test', outcome: { type: 'committed', value } })
  const { wakes } = voter
  expect(voter.wait(MINUTE).wakes).toBe(wakes)
  expect(voter.done).toMatchObject([{ type: 'report', action: { generation: 1 } }])
})

test('a duty looks at the value that was loaded for, although a newer one has arrived', () => {
  const seen: number[] = []
  const duty: Duty = {
    ...dutyFor([]),
    needs: () => ({ selectors: [], requirements: true }),
    start: () => ({
      look(view) {
        seen.push(view.value.version)
        return []
      },
    }),
  }
  const machine = createDuties([duty], { self: a } as never, undefined as never)
  const now = { monotonic: 0, steady: NOW, wall: NOW }
  machine.step(now, { type: 'ledger', value, plans: knownPlans })
  expect(machine.step(now, { type: 'wake' })).toMatchObject([{ type: 'load', value }])
  machine.step(now, { type: 'ledger', value: { ...value, version: value.version + 1 }, plans: knownPlans })
  machine.step(now, { type: 'loaded', duty: 'test' })
  expect(seen).toEqual([value.version])
})

test.each([
  ['a member that is no voter never wakes', d, 'per-app', 0],
  ['a voter of a legacy ledger never wakes', a, 'legacy', 0],
  ['a voter wakes once a second, to look for data', a, 'per-app', 60],
] as const)('in an idle group, %s', (_, self, format, wakes) => {
  const idle = group(format).roll('v1').value
  const voter = new TestVoter(GROUP_DUTIES, { self }).observe(idle)
  voter.wakes = 0
  expect(
    voter
      .wait(MINUTE / 2)
      .observe(idle)
      .wait(MINUTE / 2),
  ).toMatchObject({ wakes, asked: [] })
})

test('a voter skips a host that has left, and tries again with each new value', () => {
  const ledger = group().start('v1').step(a)
  const voter = new TestVoter(GROUP_DUTIES).list(c, { status: 'left' }).observe(ledger.value)
  expect(voter.asked).toMatchObject([{ type: 'skip', nodes: [c] }])
  expect(voter.observe(ledger.step(b).value).asked).toHaveLength(2)
})

import { expect, test } from 'vitest'
import type { MembershipEffect, MembershipInit, VerifiedStatement } from '../../../membership/index.ts'
import { DISMISSAL, type NodeId } from '../../../protocol/index.ts'
import { bench, dismissal, eventsOf, healthReport, nodeNumber, record, suspicion, T0, unsigned } from '../support.ts'

// Tests the handling of members that are absent for hours or days.

const HOUR = 3_600_000
const DAY = 24 * HOUR
const [a, b] = [nodeNumber(1), nodeNumber(2)]
const ship: Partial<MembershipInit> = { record: record(nodeNumber(0), { class: 'intermittent' }).body }
const tellsAnything = (effects: readonly MembershipEffect[]): boolean =>
  effects.some(each => each.type === 'send' && each.frame.type === 'items' && each.frame.items.length > 0)

test('removes a member a day after it left, and ignores its stale records for a week', () => {
  const at = bench()
  at.hear({ kind: 'record', statement: record(a, { seq: 2, presence: 'left' }) })
  expect(eventsOf(at.pass(DAY - HOUR), a)).toEqual([])
  expect(at.status(a)).toBe('left')
  expect(eventsOf(at.pass(2 * HOUR), a)).toEqual(['reap'])
  at.pass(5 * DAY)
  expect(eventsOf(at.hear({ kind: 'record', statement: record(a) }), a)).toEqual([])
  expect(at.status(a)).toBeUndefined()
  at.pass(DAY)
  expect(at.machine.record(a)).toBeUndefined()
}, 60_000)

test("a new node lists a member as left after a recent force-leave, even if the member's record is old", () => {
  const heard: VerifiedStatement[] = [
    { kind: 'record', statement: record(a, {}, T0 - 10 * DAY) },
    { kind: 'suspicion', statement: suspicion(a, { evidence: 'refused' }, T0 - 2 * HOUR), observer: b },
    { kind: 'dismissal', statement: unsigned(DISMISSAL, dismissal(a).body, T0 - HOUR) },
  ]
  const at = bench({ open: (_, [index]) => heard[index!] })
  at.hear({ kind: 'record', statement: record(b) })
  const items = heard.map(({ kind }, index) => [kind, Uint8Array.of(index)] as const)
  at.give({ type: 'frame', peer: b, frame: { type: 'items', items, last: true } })
  expect(at.machine.member(a)).toMatchObject({ status: 'left', since: T0 - HOUR })
})

test('a new member record restores a pruned intermittent member, but a stale health report does not', () => {
  const at = bench()
  const intermittent = { class: 'intermittent', contactDeadline: 600_000 } as const
  at.hear({ kind: 'record', statement: record(a, intermittent) })
  at.pass(700_000)
  at.give({ type: 'dismiss', node: a, prune: true })
  expect(eventsOf([...at.hear({ kind: 'vitals', statement: healthReport(a) }), ...at.pass(60_000)], a)).toEqual([])
  expect(at.status(a)).toBeUndefined()
  expect(eventsOf(at.hear({ kind: 'record', statement: record(a, { ...intermittent, seq: 2 }) }), a)).toEqual(['join'])
})

test.each([
  [HOUR, true],
  [DAY + HOUR, false],
])(
  'an intermittent node stops sharing member records after a day offline (offline: %i ms, shares: %s)',
  (away, tells) => {
    const at = bench(ship)
    for (const node of [a, b]) at.hear({ kind: 'record', statement: record(node) })
    at.pass(away)
    expect(at.status(a)).toBe('alive')
    at.give({ type: 'linkUp', peer: b })
    const answer = at.give({ type: 'frame', peer: b, frame: { type: 'want', members: [a], documents: [] } })
    expect(tellsAnything(answer)).toBe(tells)
    expect(at.machine.invariants()).toEqual([])
  },
  60_000,
)

test('a device stops sharing records of always-on hosts after a day of contact with only other devices', () => {
  const at = bench(ship)
  const [self, c] = [nodeNumber(0), nodeNumber(3)]
  const ships = [b, c].map(node => record(node, { class: 'intermittent', contactDeadline: 7 * DAY }))
  for (const statement of [record(a), ...ships]) at.hear({ kind: 'record', statement })
  for (const peer of [b, c]) at.give({ type: 'linkUp', peer })
  const toldOf = (): NodeId[] =>
    [self, a, c].filter(node =>
      tellsAnything(at.give({ type: 'frame', peer: b, frame: { type: 'want', members: [node], documents: [] } })),
    )
  expect(toldOf()).toEqual([self, a, c])
  at.pass(DAY + HOUR)
  expect(toldOf()).toEqual([self, c])
  expect(at.status(a)).toBe('alive')
}, 60_000)

test('an intermittent node that stays connected for over a day still lists its peers as alive', () => {
  const at = bench(ship)
  for (const node of [a, b]) at.hear({ kind: 'record', statement: record(node) })
  at.give({ type: 'linkUp', peer: b })
  at.pass(DAY + HOUR)
  at.give({ type: 'linkUp', peer: a })
  expect([at.status(a), at.status(b)]).toEqual(['alive', 'alive'])
}, 60_000)

test("treats a new host that reuses a failed member's name as a separate member", () => {
  const at = bench()
  at.hear({ kind: 'record', statement: record(a, { name: 'web-1' }) })
  at.pass(120_000)
  expect(eventsOf(at.hear({ kind: 'record', statement: record(b, { name: 'web-1' }) }), b)).toEqual(['join'])
  expect([at.status(a), at.status(b)]).toEqual(['failed', 'alive'])
})

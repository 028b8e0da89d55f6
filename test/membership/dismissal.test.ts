import { expect, test } from 'vitest'
import { bench, dismissal, eventsOf, nodeNumber, record, suspicion, T0 } from './support.ts'

const [a, b] = [nodeNumber(1), nodeNumber(2)]

/** Creates a membership state machine that lists `a` as failed. */
function failed() {
  const at = bench()
  at.hear({ kind: 'record', statement: record(a) })
  at.hear({ kind: 'record', statement: record(b) })
  at.hear({ kind: 'suspicion', statement: suspicion(a, { evidence: 'refused' }), observer: b })
  at.pass(30_000)
  expect(at.status(a)).toBe('failed')
  return at
}

test('force-leave marks a failed member as left, and prune removes it', () => {
  const at = failed()
  expect(eventsOf(at.hear({ kind: 'dismissal', statement: dismissal(a) }), a)).toEqual(['leave'])
  expect(at.status(a)).toBe('left')
  expect(eventsOf(at.hear({ kind: 'dismissal', statement: dismissal(a, { prune: true }) }), a)).toEqual(['reap'])
  expect(at.status(a)).toBeUndefined()
  expect(at.machine.knows(a)).toBe(true)
  expect(at.machine.invariants()).toEqual([])
})

test('a newer member record restores a pruned member, but stale gossip does not', () => {
  const at = failed()
  at.hear({ kind: 'dismissal', statement: dismissal(a, { prune: true }) })
  at.hear({ kind: 'record', statement: record(a) })
  at.hear({ kind: 'suspicion', statement: suspicion(a), observer: nodeNumber(3) })
  at.hear({ kind: 'dismissal', statement: dismissal(a) })
  at.pass(60_000)
  expect(at.status(a)).toBeUndefined()
  expect(eventsOf(at.hear({ kind: 'record', statement: record(a, { seq: 2 }) }), a)).toEqual(['join'])
  expect(at.status(a)).toBe('alive')
  expect(at.machine.invariants()).toEqual([])
})

test('ignores a force-leave of a live member', () => {
  const at = bench()
  at.hear({ kind: 'record', statement: record(a) })
  at.hear({ kind: 'record', statement: record(b) })
  expect(eventsOf(at.hear({ kind: 'dismissal', statement: dismissal(a, { prune: true }) }), a)).toEqual([])
  expect(at.status(a)).toBe('alive')
  expect(at.give({ type: 'dismiss', node: a, prune: true }).filter(({ type }) => type === 'publish')).toEqual([])
})

test('refutes a force-leave of the local node with a newer record', () => {
  const at = bench()
  const before = at.machine.member(at.self)!
  at.now += 1_000
  const effects = [
    ...at.hear({ kind: 'dismissal', statement: dismissal(at.self, { epoch: before.epoch }) }),
    ...at.pass(1_000),
  ]
  expect(effects.some(({ type }) => type === 'publish')).toBe(true)
  expect(at.status(at.self)).toBe('alive')
  // This force-leave claims that the node has already left. To refute it, the node must increment its epoch.
  at.hear({ kind: 'dismissal', statement: dismissal(at.self, { epoch: before.epoch, seq: 2, presence: 'left' }) })
  at.pass(1_000)
  expect(at.machine.member(at.self)!.epoch).toBe(before.epoch + 1)
})

test('a member that left can be pruned from the member list, and can rejoin after a restart', () => {
  const at = bench()
  at.hear({ kind: 'record', statement: record(a, { seq: 2, presence: 'left' }) })
  expect(at.status(a)).toBe('left')
  const effects = at.give({ type: 'dismiss', node: a, prune: true })
  expect(eventsOf(effects, a)).toEqual(['reap'])
  expect(effects.some(({ type }) => type === 'publish')).toBe(true)
  expect(at.status(a)).toBeUndefined()
  at.hear({ kind: 'record', statement: record(a, { epoch: 2 }) })
  expect(at.status(a)).toBe('alive')
})

test('force-leave works on an overdue intermittent member, which can rejoin with a newer record', () => {
  const at = bench()
  at.hear({ kind: 'record', statement: record(a, { class: 'intermittent', contactDeadline: 600_000 }) })
  at.pass(1_200_000)
  expect(at.status(a)).toBe('overdue')
  expect(eventsOf(at.give({ type: 'dismiss', node: a, prune: false }), a)).toEqual(['leave'])
  at.pass(60_000)
  expect(at.status(a)).toBe('left')
  at.hear({ kind: 'record', statement: record(a, { class: 'intermittent', seq: 2 }, T0 + 1_260_000) })
  expect(at.status(a)).toBe('alive')
})

import { expect, test } from 'vitest'
import { countSettled, hasBit, type LedgerAction } from '../../../../rollout/index.ts'
import { image, NODES, NOW, plan } from '../fixtures.ts'
import { applied, attempt, ledgerWith, view } from '../formats.ts'

// Tests that a replacement host inherits the roster position of the host that it replaces.

const p = plan({ previous: image('v1'), roster: NODES.slice(0, 2), maxFailed: 1 })
const [old, other, fresh] = NODES as [(typeof NODES)[number], (typeof NODES)[number], (typeof NODES)[number]]
const grant = (node: typeof old, seat?: typeof old): LedgerAction => ({
  type: 'grant',
  node,
  zone: 'z',
  unavailable: [],
  now: NOW,
  ...(seat === undefined ? {} : { seat }),
})
const release = (node: typeof old, token: number): LedgerAction => ({
  type: 'release',
  node,
  token,
  outcome: 'ok',
  reason: '',
  now: NOW,
})
const begun = applied(ledgerWith({ app: image('v1') }), { type: 'start', plan: p, now: NOW })

test('a replacement host gets no permit while the host that it replaces still holds one', () => {
  const held = applied(begun, grant(old))
  const { generation } = held
  expect(attempt(held, grant(fresh, old))).toMatchObject({ refused: 'turn' })
  const already: LedgerAction = { type: 'already', node: fresh, seat: old, generation, image: p.body.image, now: NOW }
  expect(attempt(held, already)).toMatchObject({ refused: 'unchanged' })
  expect(attempt(held, grant(fresh))).toMatchObject({ refused: 'not-in-roster' })
})

test('if a rollout is undone after a host was replaced, the replacement host performs the rollback', () => {
  const over = applied(begun, grant(old), release(old, 1), { type: 'undo', reason: '', now: NOW }, grant(fresh, old))
  expect(over.permits).toMatchObject([{ node: fresh, seat: old, kind: 'revert' }])
  const back = applied(over, release(fresh, 2))
  expect(hasBit(view(back).ok, 0)).toBe(false)
  expect(view(back).phase).toBe('rolled-back')
})

test("records a replacement host's failure or write-off under the original host's roster entry", () => {
  const replaced = applied(begun, grant(old), release(old, 1))
  const { generation } = replaced
  const ill = applied(replaced, { type: 'unwell', node: fresh, seat: old, generation, reason: 'http 500', now: NOW })
  expect(countSettled(view(ill))).toEqual({ ok: 0, failed: 1 })
  expect(view(ill).phase).toBe('reversing')
  const lost = applied(ill, grant(fresh, old), { type: 'write-off', node: fresh, reason: 'gone', now: NOW })
  expect(hasBit(view(lost).writtenOff, 0)).toBe(true)
  expect(view(lost).phase).toBe('rolled-back')
})

test('rejects a voter change that was chosen in an earlier epoch', () => {
  const voters = [old, other, NODES[3]!]
  expect(attempt(begun, { type: 'reconfigure', voters, of: begun.epoch - 1 })).toMatchObject({ refused: 'stale' })
  expect(applied(begun, { type: 'reconfigure', voters, of: begun.epoch }).successors).toEqual(voters)
})

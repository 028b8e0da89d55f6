import { expect, test } from 'vitest'
import {
  apply,
  countSettled,
  genesis,
  hasBit,
  isRefusal,
  type LedgerAction,
  type LedgerValue,
} from '../../../rollout/index.ts'
import { image, NODES, NOW, plan } from './fixtures.ts'

// A host that was launched in the place of another has that one's place in the roster.

const p = plan({ previous: image('v1'), roster: NODES.slice(0, 2), maxFailed: 1 })
const [old, other, fresh] = NODES as [(typeof NODES)[number], (typeof NODES)[number], (typeof NODES)[number]]
const tried = (value: LedgerValue, action: LedgerAction) => apply(value, action, p.body)
const act = (value: LedgerValue, ...actions: LedgerAction[]): LedgerValue =>
  actions.reduce((before, action) => {
    const result = tried(before, action)
    if (isRefusal(result)) throw new Error(result.reason)
    return result
  }, value)
const grant = (node: typeof old, seat?: typeof old): LedgerAction => ({
  ...{ type: 'grant', node, zone: 'z', unavailable: [], now: NOW },
  ...(seat === undefined ? {} : { seat }),
})
const release = (node: typeof old, token: number): LedgerAction => ({
  ...{ type: 'release', node, token, outcome: 'ok', reason: '', now: NOW },
})
const begun = act(
  { ...genesis('web', NODES.slice(0, 3)), targets: { app: image('v1') } },
  { type: 'start', plan: p, now: NOW },
)

test('while the old host holds the permit of its place, nobody else has a say about that', () => {
  const held = act(begun, grant(old))
  const { generation } = held
  expect(tried(held, grant(fresh, old))).toMatchObject({ refused: 'turn' })
  const already: LedgerAction = { type: 'already', node: fresh, seat: old, generation, image: p.body.image, now: NOW }
  expect(tried(held, already)).toMatchObject({ refused: 'unchanged' })
  expect(tried(held, grant(fresh))).toMatchObject({ refused: 'not-in-roster' })
})

test('after it the new host goes back under a permit for that place, which is then as it was', () => {
  const over = act(begun, grant(old), release(old, 1), { type: 'undo', reason: '', now: NOW }, grant(fresh, old))
  expect(over.permits).toMatchObject([{ node: fresh, seat: old, kind: 'revert' }])
  const back = act(over, release(fresh, 2))
  expect(hasBit(back.ok, 0)).toBe(false)
  expect(back.phase).toBe('rolled-back')
})

test('a new host that is not well any more counts as a failure of its place, and a lost one is written off with it', () => {
  const replaced = act(begun, grant(old), release(old, 1))
  const { generation } = replaced
  const ill = act(replaced, { type: 'unwell', node: fresh, seat: old, generation, reason: 'http 500', now: NOW })
  expect(countSettled(ill)).toEqual({ ok: 0, failed: 1 })
  expect(ill.phase).toBe('reversing')
  const lost = act(ill, grant(fresh, old), { type: 'write-off', node: fresh, reason: 'gone', now: NOW })
  expect(hasBit(lost.writtenOff, 0)).toBe(true)
  expect(lost.phase).toBe('rolled-back')
})

test('voters that were chosen in an earlier epoch are not asked for any more', () => {
  const voters = [old, other, NODES[3]!]
  expect(tried(begun, { type: 'reconfigure', voters, of: begun.epoch - 1 })).toMatchObject({ refused: 'stale' })
  expect(act(begun, { type: 'reconfigure', voters, of: begun.epoch }).successors).toEqual(voters)
})

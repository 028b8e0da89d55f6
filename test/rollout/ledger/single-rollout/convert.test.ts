import { expect, test } from 'vitest'
import type { NodeId } from '../../../../protocol/index.ts'
import { decodeValue, encodeValue, type GroupRules, withRules } from '../../../../rollout/index.ts'
import { image, knownPlans, NODES, NOW } from '../fixtures.ts'
import { refused } from '../formats.ts'
import { type Group, grant, group } from '../group.ts'

const [a, b, c] = NODES as [NodeId, NodeId, NodeId]
const RULES: GroupRules = { cap: () => 2, mayConvert: () => true }
const startDb = (ledger: Group) => ({ type: 'start', plan: ledger.draft('db1', { layer: 'db' }), now: NOW }) as const

function converted(ledger: Group): Group {
  const { value } = ledger.act(withRules(ledger.value, startDb(ledger), RULES, knownPlans))
  expect(value.format).toBe(3)
  expect(decodeValue(encodeValue(value))).toStrictEqual(value)
  return ledger
}

test('a paused rollout keeps its progress and permit through a format conversion, and can finish and be undone', () => {
  const ledger = converted(group('legacy').roll('v1').start('v2').step(a).act(grant(b)).order('pause')).finish()
  expect(ledger.app('db').phase).toBe('done')
  expect(ledger.app()).toMatchObject({ phase: 'paused', permits: [{ node: b, token: 5, app: 'app' }] })
  const order = { reason: '', meant: { generation: 2, wave: 0 } }
  const step = (node: NodeId) => ledger.act(grant(node, { app: 'app' })).release(node, 'app')
  ledger.release(b, 'app').act({ type: 'resume', ...order })
  expect(step(c).app()).toMatchObject({ phase: 'done', target: { image: image('v2') } })
  ledger.act({ type: 'undo', ...order })
  for (const node of [a, b, c]) step(node)
  expect(ledger.app().target).toMatchObject({ image: image('v1'), scopes: [{ generation: 1 }] })
})

test.each([{ drain: true }, { reboot: 'zincati' }, { converge: 'app' }] as const)(
  "after the ledger format is converted, a permit for %o counts against every app's disruption budget",
  kind => {
    const ledger = converted(group('legacy').roll('v1').act(grant(c, kind)))
    expect(refused(ledger.value, grant(a))).toBe('budget')
    expect(refused(ledger.release(c).value, grant(a))).toBe('allowed')
  },
)

test("converting a legacy ledger keeps an app's desired image and budget even if its history was evicted", () => {
  const ledger = group('legacy').roll('v1', { maxUnavailable: 2 })
  for (let at = 0; at < 20; at++) ledger.roll(`os${at}`, { layer: 'base' })
  expect(converted(ledger).app()).toMatchObject({
    target: { image: image('v1'), scopes: [{ generation: 1, select: [] }] },
    budget: { hosts: 2 },
    history: [{ version: 'v1', end: { phase: 'done' } }],
  })
  expect(ledger.value).not.toHaveProperty('older')
})

test('conversion to the per-app format preserves unknown fields', () => {
  const ledger = group('legacy').roll('v1')
  ledger.value = { ...ledger.value, quota: 7 }
  expect(converted(ledger).finish().value).toMatchObject({ quota: 7 })
})

test('a voter that is missing an earlier plan starts the rollout without converting the ledger', () => {
  const ledger = group('legacy').roll('v1').roll('v2')
  const action = withRules(ledger.value, startDb(ledger), RULES, id =>
    id === ledger.value.plan ? ledger.plan() : undefined,
  )
  expect(ledger.act(action).value.format).toBeUndefined()
})

test('a voter computes the format conversion and permit limit itself, ignoring the proposed values', () => {
  const ledger = group('legacy').roll('v1')
  const start = { ...startDb(ledger), convert: [] }
  const none: GroupRules = { cap: () => undefined, mayConvert: () => false }
  expect(withRules(ledger.value, start, none, knownPlans)).not.toHaveProperty('convert')
  expect(withRules(ledger.value, start, RULES, knownPlans)).toMatchObject({ convert: [{ version: 'v1' }] })
  const { value } = converted(ledger)
  for (const asked of [grant(a), grant(a, { cap: 99 })]) {
    expect(withRules(value, asked, RULES, knownPlans)).toMatchObject({ cap: 2 })
    expect(withRules(value, asked, none, knownPlans)).not.toHaveProperty('cap')
  }
})

import { expect, test } from 'vitest'
import { applyLocally, localGenesis } from '../../../rollout/ledger/local/ledger.ts'
import { singleNodePlan } from '../../../rollout/ledger/local/single-node-plan.ts'
import { image, NODES, NOW } from '../ledger/fixtures.ts'
import { grant, group } from '../ledger/group.ts'
import { stepper } from './stepper.ts'

const node = NODES[0]!
const RELEASE = { act: 'release', token: 1, outcome: 'ok', reason: '' } as const
const NO_ANSWER = { type: 'reread', asked: NOW, value: null } as const
const NOT_RELEASED = { type: 'not-released', gone: false, noQuorum: true, reason: 'no quorum' } as const

function localLedger(layer = 'app') {
  const plan = group()
    .roll('v1')
    .draft('v3', { layer, coordination: 'local', strategy: 'at-once', roster: [node], maxUnavailable: 1 })
  const { value } = applyLocally(localGenesis('web', node), { type: 'start', plan, now: NOW }, node)
  return { type: 'ledger', value, plans: () => singleNodePlan(plan, node) } as const
}

test('a device that cannot reach the voters to release its permit drops it to start a locally coordinated plan', () => {
  const { machine, step } = stepper(true, RELEASE)
  expect(machine.view().awaitsContact).toBe(true)
  step(localLedger())
  expect(step(NO_ANSWER)).toEqual(['release'])
  expect(step({ type: 'not-released', gone: false, reason: 'the driver failed' })).toEqual([])
  expect(step(NOT_RELEASED)).toEqual(['persist-intent', 'stage'])
  expect(machine.view()).toMatchObject({ token: null, wanted: image('v3') })
})

test("an offline device keeps one app's permit when a locally coordinated plan starts for another app", () => {
  const { machine, step } = stepper(true, RELEASE)
  step(localLedger('radio'))
  expect(step(NO_ANSWER)).toEqual([])
  expect(step({ type: 'lock-wanted' })).toEqual(['release'])
  expect(step(NOT_RELEASED)).toEqual([])
  expect(machine.view().token).toBe(1)
})

test('a drained device that cannot reach the voters undrains when a locally coordinated plan starts', () => {
  const { machine, step, observe } = stepper()
  const ledger = group().roll('v1').start('v2')
  observe(ledger)
  step({ type: 'staged', image: image('v2') })
  step({ type: 'ready', answer: 'ok', reason: '' })
  step({ type: 'granted', permit: ledger.act(grant(node)).value.permits[0] })
  step({ type: 'intent-persisted' })
  expect(step({ type: 'drained', answer: 'ok', reason: '' })).toEqual(['reread'])
  expect(machine.view().awaitsContact).toBe(false)
  expect(step(NO_ANSWER)).toEqual([])
  expect(machine.view().awaitsContact).toBe(true)
  step(localLedger())
  expect(step(NO_ANSWER)).toEqual(['undrain'])
})

test('an offline device stuck verifying an update gives up its permit when a locally coordinated plan starts', () => {
  const update = { plan: image('plan'), token: 1, from: null, to: image('v1'), minHealthy: 0, deadline: 1_000 }
  for (const kind of ['replace', 'revert'] as const) {
    const { machine, step } = stepper(true, { act: 'replace', kind, failure: null, ...update })
    step(NO_ANSWER)
    step({ type: 'cut-off' }, 500)
    expect(machine.view().awaitsContact).toBe(false)
    step({ type: 'wake' }, 1_000)
    expect(machine.view()).toMatchObject({ stage: 'verifying', awaitsContact: true })
    step(localLedger(), 1_100)
    expect(machine.view().stage).toBe('releasing')
  }
})

test.each([
  [true, 'releasing'],
  [false, 'draining'],
])('a host releases a permit that it may have given up before (in doubt: %s, stage: %s)', (mayBeAbandoned, stage) => {
  const { machine, step, observe } = stepper()
  observe(group().roll('v0').roll('v1'))
  step({ type: 'reinstall', reinstall: { reason: 'drift', ordered: false, due: true } })
  step({ type: 'staged', image: image('v1') })
  step({ type: 'ready', answer: 'ok', reason: '' })
  step({ type: 'granted', permit: { node, token: 1, kind: 'renew', app: 'app', generation: 2 }, mayBeAbandoned })
  expect(machine.view().stage).toBe(stage)
})

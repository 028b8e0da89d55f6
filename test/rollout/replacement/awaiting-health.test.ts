import { expect, test } from 'vitest'
import { image, NODES } from '../ledger/fixtures.ts'
import { group } from '../ledger/group.ts'
import { stepper } from './stepper.ts'

/** Creates an unhealthy host that already runs the image of a newly started plan. The health deadline is 10 s. */
function waiting() {
  const host = { ...stepper(), ledger: group().start('v1') }
  host.step({ type: 'health', health: 'failing', reason: 'no quorum' })
  expect(host.observe(host.ledger)).toEqual([])
  expect(host.machine.view().stage).toBe('awaiting-health')
  return host
}

test('a host that already runs the image reports itself as updated once it is healthy', () => {
  expect(waiting().step({ type: 'health', health: 'passing', reason: '' }, 5_000)).toEqual(['already'])
})

test("ledger changes do not extend a host's deadline for becoming healthy", () => {
  const { step, observe, ledger } = waiting()
  expect(observe(ledger.step(NODES[1]!), 9_999)).toEqual([])
  expect(step({ type: 'wake' }, 10_000)).toEqual(['already'])
  ledger.act({ type: 'already', node: NODES[0]!, generation: 1, image: image('v1') })
  expect(observe(ledger, 10_000)).toEqual(['unwell'])
})

test('a clock jump does not make the health deadline expire early', () => {
  const { step } = waiting()
  step({ type: 'clock-jumped', by: 60_000 }, 60_000)
  expect(step({ type: 'wake' }, 69_999)).toEqual([])
  expect(step({ type: 'wake' }, 70_000)).toEqual(['already'])
})

test('a new plan resets the health deadline', () => {
  const { step, observe, ledger } = waiting()
  observe(ledger.order('abort').start('v1'), 9_000)
  expect(step({ type: 'wake' }, 10_000)).toEqual([])
  expect(step({ type: 'wake' }, 19_000)).toEqual(['already'])
})

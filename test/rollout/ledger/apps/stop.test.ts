import { expect, test } from 'vitest'
import { isStopped } from '../../../../rollout/index.ts'
import { image, NODES } from '../fixtures.ts'
import { group } from '../group.ts'

const AT_ONCE = { purpose: 'restart', strategy: 'at-once', maxUnavailable: 3, maxFailed: 1 } as const
const stopped = () => group().roll('v1', { maxUnavailable: 2 }).roll('v1 (stopped)', AT_ONCE)

test('an app counts as stopped from the end of its stop until a start begins', () => {
  const ledger = group().roll('v1').start('v1 (stopped)', AT_ONCE)
  const states = [ledger.app(), ledger.finish().app(), ledger.start('v1', AT_ONCE).app(), ledger.finish().app()]
  expect(states.map(isStopped)).toEqual([false, true, false, false])
})

test('a start that fails leaves the app stopped and denies nothing, unlike a deploy', () => {
  const started = stopped().start('v1', AT_ONCE).step(NODES[0]!, 'rolledback').app()
  expect([started.phase, isStopped(started), started.denied]).toEqual(['rolled-back', true, []])
  const deployed = stopped().start('v2', { maxFailed: 1 }).step(NODES[0]!, 'rolledback').app()
  expect([isStopped(deployed), deployed.denied]).toEqual([true, [image('v2')]])
})

test('stopping and starting all hosts at once leaves the budget as it was deployed', () => {
  expect(stopped().roll('v1', AT_ONCE).app().budget.hosts).toBe(2)
})

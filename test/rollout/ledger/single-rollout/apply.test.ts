import { expect, test } from 'vitest'
import { NODES } from '../fixtures.ts'
import { refused } from '../formats.ts'
import { grant, group, placedOn } from '../group.ts'

const node = NODES[0]!

test('refuses a fleetd 0.1 reinstall request during a rollout or after an abort', () => {
  const ledger = group('legacy').start('v1')
  expect(refused(ledger.value, grant(node, { renew: true }))).toBe('phase')
  expect(refused(ledger.order('abort').value, grant(node, { renew: true }))).toBe('phase')
})

test('in a single-rollout ledger, a paused rollout also blocks updates of all other layers', () => {
  const ledger = group('legacy').start('v1').order('pause')
  expect(refused(ledger.value, grant(node, { converge: 'base' }))).toBe('phase')
  expect(() => ledger.start('os', { layer: 'base' })).toThrow(/is active/)
})

test('a single-rollout ledger rejects a plan that specifies replica placement', () => {
  expect(() => group('legacy').start('v1', placedOn(node))).toThrow(/upgraded/)
})

test('stores the same failure reason text as older voters', () => {
  const { value } = group('legacy').start('v1', { reversible: false, onFailure: 'stop' }).step(node, 'rolledback')
  expect(value).toMatchObject({
    phase: 'paused',
    reason: 'node 1 of the roster failed: the check failed; there is no way back past v1, which says so of itself',
  })
})

test('refuses an action that only the per-app format has', () => {
  const assign = { type: 'assign', app: 'app', placement: null, from: [], to: [node] } as const
  expect(refused(group('legacy').start('v1').value, assign)).toBe('phase')
})

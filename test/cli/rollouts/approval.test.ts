import { expect, test } from 'vitest'
import { describe } from '../../../cli/rollouts/approval.ts'
import { plan } from '../../rollout/ledger/fixtures.ts'

test.each([
  [{ version: 'db:purged', placement: null }, 'removes db and deletes its data'],
  [{ version: 'db:undeployed', placement: null }, 'removes db and keeps its data'],
  [{ purpose: 'restart' }, 'restarts db'],
  [{ coordination: 'local', strategy: 'at-once' }, 'no limit on how many are down'],
])('the approval summary of a plan with %j contains "%s"', (changes, effect) => {
  const text = describe(plan({ layer: 'db', ...changes }), [])
  expect(text).toContain(effect)
  expect(text).not.toContain('placement')
})

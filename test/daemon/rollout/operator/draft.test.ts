import { expect, test } from 'vitest'
import { draftOf } from '../../../../daemon/rollout/operator/draft.ts'
import { image, knownPlans } from '../../../rollout/ledger/fixtures.ts'
import { group } from '../../../rollout/ledger/group.ts'

test('lists the irreversible image of an aborted rollout', async () => {
  const ledger = group().roll('v1').start('v2', { reversible: false }).order('abort')
  const draft = await draftOf(
    { value: ledger.value, plans: knownPlans },
    { layer: ledger.app().layer },
    [],
    new Set(),
    {},
  )
  expect(draft.abortedIrreversible).toEqual([image('v2')])
})

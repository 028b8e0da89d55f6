import { expect, test } from 'vitest'
import { recordData } from '../../../rollout/duties/record-data.ts'
import { image, NODES } from '../ledger/fixtures.ts'
import { group } from '../ledger/group.ts'
import { TestVoter } from './voter.ts'

test('the data of an app without a placement is recorded, even if the selector cache was emptied', () => {
  const host = NODES[1]!
  const layer = { layer: 'app', digest: image('v1'), state: 'running', health: 'passing', data: { since: 1 } }
  const voter = new TestVoter([recordData]).list(host, { layers: [layer] })
  voter.observe(group().roll('v1').value).wait(1_000)
  expect(voter.asked[0]).toMatchObject({ type: 'record-data', to: { hosts: [{ node: host }] } })
})

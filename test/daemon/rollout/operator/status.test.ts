import { expect, test } from 'vitest'
import { statusOf } from '../../../../daemon/rollout/operator/status.ts'
import { NODES } from '../../../rollout/ledger/fixtures.ts'
import { grant, group } from '../../../rollout/ledger/group.ts'

test('shows a reboot deadline only for hosts that are getting a new OS from this rollout', () => {
  const ledger = group().start('v1').act(grant(NODES[0]!))
  const permit = ledger.app().permits[0]!
  const rebootBy = (held: typeof permit, isWholeHost: boolean) =>
    statusOf({ ...ledger.app(), permits: [held] }, ledger.plan(), String, () => isWholeHost).permits[0]!.rebootBy
  expect(rebootBy(permit, true)).toBe(permit.since + ledger.plan().body.deadline)
  expect(rebootBy(permit, false)).toBeUndefined()
  expect(rebootBy({ ...permit, kind: 'drain' }, true)).toBeUndefined()
  expect(rebootBy({ ...permit, generation: 0 }, true)).toBeUndefined()
})

import { expect, test } from 'vitest'
import { draftPlacement } from '../../../../daemon/rollout/placement/draft.ts'
import { RUNS_RELEASES } from '../../../../protocol/index.ts'
import { NODES, NOW } from '../../../rollout/ledger/fixtures.ts'
import { labels } from '../../../rollout/ledger/formats.ts'
import { group, placedOn } from '../../../rollout/ledger/group.ts'

test('an undeployed app returns to its former host, unless the plan drops the placement', async () => {
  const { placement, assignment } = placedOn(NODES[2]!)
  const ledger = group().roll('v1', placedOn(NODES[2]!)).roll('app:undeployed')
  const member = { group: 'web', zone: 'z', status: 'alive', drained: null, features: [RUNS_RELEASES], layers: [] }
  const members = NODES.map(id => ({ ...member, id, name: id }) as never)
  const view = { value: ledger.value, members, labelsOf: () => labels, now: NOW, watchingSince: NOW }
  for (const wanted of [undefined, placement])
    expect(await draftPlacement(view, ledger.app(), wanted)).toEqual({
      change: { placement, assignment },
      hosts: new Set(assignment),
    })
  expect(await draftPlacement(view, ledger.app(), null)).toEqual({ change: { placement: null }, hosts: new Set(NODES) })
})

import { expect, test } from 'vitest'
import { optionsOfLastDeploy } from '../../../../cli/apps/deploy/roll-out.ts'
import { appStatuses } from '../../../../daemon/rollout/apps/index.ts'
import { knownPlans, NODES } from '../../../rollout/ledger/fixtures.ts'
import { group } from '../../../rollout/ledger/group.ts'

test('a rollout started without a deploy file reuses maxPerZone from the last deploy', async () => {
  const { value } = group().roll('v1', { roster: NODES.slice(0, 3), zones: { cap: 1, names: ['a'], of: [0, 0, 0] } })
  const state = { value, members: [], plan: knownPlans, statusOf: () => ({}) }
  const [app] = await appStatuses(state, { undeployed: true }, { manifest: async () => undefined })
  expect(optionsOfLastDeploy(app, {}).maxPerZone).toBe(1)
})

test('a rollout started without a deploy file reuses orderBy from the last deploy', async () => {
  const { value } = group().roll('v1', { orderBy: 'rack' })
  const state = { value, members: [], plan: knownPlans, statusOf: () => ({}) }
  const [app] = await appStatuses(state, { undeployed: true }, { manifest: async () => undefined })
  expect(optionsOfLastDeploy(app, {}).orderBy).toBe('rack')
})

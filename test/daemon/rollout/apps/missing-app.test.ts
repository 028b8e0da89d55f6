import { expect, test } from 'vitest'
import { appStatuses } from '../../../../daemon/rollout/apps/index.ts'
import { knownPlans, NODES, NOW } from '../../../rollout/ledger/fixtures.ts'
import { group } from '../../../rollout/ledger/group.ts'

test('status points to doctor when a host lacks an app after its rollout', async () => {
  const { value } = group().roll('v1')
  const host = {
    id: NODES[0],
    name: 'n0',
    group: 'web',
    zone: 'z',
    status: 'alive',
    drained: null,
    tags: {},
    features: ['releases', 'app-ledger'],
    layers: [],
  }
  const state = { value, members: [host], now: () => NOW, plan: knownPlans, statusOf: () => ({}) }
  const peers = { manifest: async () => ({ release: { select: {}, run: {} } }), report: async () => null }
  const [app] = await appStatuses(state, { app: 'app' }, peers)
  expect(app!.hosts[0]!.problem).toMatch(/does not have the app.*"fleetctl doctor".*secret/)
})

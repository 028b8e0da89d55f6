import { expect, test } from 'vitest'
import { appStatuses } from '../../../../daemon/rollout/apps/index.ts'
import { image, knownPlans, NODES, NOW } from '../../../rollout/ledger/fixtures.ts'
import { group } from '../../../rollout/ledger/group.ts'

test('app status does not count an unresponsive, written-off device as healthy, even if it is "alive"', async () => {
  const { value } = group().roll('v1').act({ type: 'write-off', node: NODES[0], reason: 'gone' })
  const device = {
    id: NODES[0],
    name: 'ship',
    group: 'web',
    status: 'alive',
    heardAt: NOW - 18_000,
    tags: {},
    features: ['releases'],
    layers: [{ layer: 'app', digest: image('v1'), version: 'v1', state: 'running', health: 'passing' }],
  }
  const state = { value, members: [device], now: () => NOW, plan: knownPlans, statusOf: () => ({}) }
  const peers = { manifest: async () => undefined, report: () => Promise.reject(new Error('timed out')) }
  expect(await appStatuses(state, { app: 'app' }, peers)).toMatchObject([
    { healthy: 0, hosts: [{ health: 'unknown' }] },
  ])
})

import { mkdirSync, mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { pino } from 'pino'
import { expect, onTestFinished, test, vi } from 'vitest'
import { layerSchema } from '../../../../daemon/host/drivers/index.ts'
import { agentFeatures, builtInAgent } from '../../../../daemon/rollout/layer/agent-layer.ts'
import { createReleaseLayers } from '../../../../daemon/rollout/layer/release-layers.ts'
import { capabilitiesOf, type Manifest } from '../../../../protocol/index.ts'
import { image, knownPlans, NODES } from '../../../rollout/ledger/fixtures.ts'
import { ledgerWith } from '../../../rollout/ledger/formats.ts'
import { manifestOf } from '../../../support/manifest.ts'

const HOST = { dataDir: '/nonexistent/fleetd', layers: {} }
const LAUNCHER = '/nonexistent/fleetd/layers/agent'
const agent = layerSchema.parse({ driver: 'agent', patience: '5s' })
const app = layerSchema.parse({ driver: 'process', command: ['true'] })

test('a daemon started by the launcher advertises that it can upgrade itself', () => {
  const dataDir = mkdtempSync(join(tmpdir(), 'fleetd-agent-'))
  onTestFinished(() => rmSync(dataDir, { recursive: true }))
  const find = () => builtInAgent({ ...HOST, dataDir }, `${dataDir}/layers/agent/`, [])
  mkdirSync(join(dataDir, 'layers/agent/launch'), { recursive: true })
  expect(find()).toMatchObject({ config: { driver: 'agent' }, isInUse: false })
  expect(capabilitiesOf({ features: agentFeatures(HOST, find()) }).agentArchitecture).toBe(process.arch)
  mkdirSync(join(dataDir, 'layers/agent/slots'))
  expect(find()).toMatchObject({ isInUse: true })
})

test('omits the built-in self-upgrade layer if it is disabled or overridden, or there is no launcher', () => {
  expect(builtInAgent(HOST, undefined, [])).toEqual({})
  expect(builtInAgent({ ...HOST, agentLayer: false }, LAUNCHER, [])).toEqual({})
  expect(builtInAgent({ ...HOST, layers: { self: agent } }, LAUNCHER, [])).toEqual({})
  expect(agentFeatures(HOST, {})).toEqual([])
  expect(agentFeatures({ ...HOST, layers: { agent } }, {})).toHaveLength(1)
  expect(agentFeatures({ ...HOST, layers: { agent: app } }, {})).toEqual([])
})

test('warns if an app is named "agent", or if the launcher does not use the agent layer\'s directory', () => {
  const taken = { warning: expect.stringMatching(/the layer name "agent" is reserved/) }
  expect(builtInAgent({ ...HOST, layers: { agent: app } }, LAUNCHER, [])).toEqual(taken)
  expect(builtInAgent(HOST, LAUNCHER, ['agent'])).toEqual(taken)
  expect(builtInAgent(HOST, '/elsewhere', [])).toEqual({
    warning: expect.stringContaining(`start it with ${LAUNCHER}`),
  })
})

test.each<[string, Partial<Manifest>, boolean]>([
  ['created for a fleetd of this architecture', { labels: { architecture: process.arch } }, true],
  ['not created for another architecture', { labels: { architecture: 'other' } }, false],
  ['not created for a release', { format: 2, release: { layer: 'agent', run: {}, select: {}, secrets: {} } }, false],
])('on a host that accepts no app releases, the layer that upgrades fleetd is %s', async (_, change, isCreated) => {
  const create = vi.fn(async () => undefined)
  const manifest = vi.fn(async () => manifestOf([], change))
  const context = { network: { self: NODES[0] }, labels: () => ({ tags: {} }), log: pino({ enabled: false }) }
  const init = { peers: { manifest }, has: () => false, create, acceptsReleases: false, hasAgent: true }
  const layers = createReleaseLayers(context as never, init)
  const ledger = { value: ledgerWith({ agent: image('fleetd'), shop: image('shop') }), plans: knownPlans }
  layers.observe({ all: [ledger], of: () => ledger })
  // One event loop turn is enough for `observe` to finish, because the stubs do no I/O.
  await new Promise(setImmediate)
  await layers.stop()
  expect(manifest).toHaveBeenCalledTimes(1)
  expect(create.mock.calls).toEqual(isCreated ? [['agent']] : [])
})

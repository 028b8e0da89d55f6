import { expect, onTestFinished, test, vi } from 'vitest'
import { createReleaseLayers } from '../../../../daemon/rollout/index.ts'
import { LIMITS } from '../../../../protocol/index.ts'
import { image, knownPlans, NODES } from '../../../rollout/ledger/fixtures.ts'
import { labels, ledgerWith } from '../../../rollout/ledger/formats.ts'
import { group, placedOn } from '../../../rollout/ledger/group.ts'
import { quiet } from '../../network/support.ts'

test("a host that is assigned a replica sets up the app even if the release's selector excludes that host", async () => {
  const node = NODES[0]!
  const create = vi.fn(async () => undefined)
  const layers = createReleaseLayers({
    node,
    peers: { manifest: async () => ({ release: { layer: 'app', select: { rack: 'b' } } }) as never },
    tags: () => ({ rack: 'a' }),
    acceptsReleases: true,
    hasAgent: false,
    has: () => false,
    layers: [],
    create,
    log: quiet,
  })
  const ledger = { value: group().roll('v1', placedOn(node)).value, plans: knownPlans, host: labels }
  layers.observe({ all: [ledger], of: () => ledger })
  await vi.waitFor(() => expect(create).toHaveBeenCalledWith('app'), 20_000).finally(layers.stop)
})

test('a late joiner stops at the layer limit, and sets up the next app once there is room', async () => {
  const layers = Array.from({ length: LIMITS.layers - 1 }, (_, at) => ({
    name: `l${at}`,
    isGone: (): boolean => false,
  }))
  const manifest = vi.fn(
    async (digest: string) => ({ release: { layer: digest === image('a') ? 'a' : 'b', select: {} } }) as never,
  )
  const releases = createReleaseLayers({
    ...{ node: NODES[0]!, peers: { manifest }, tags: () => ({}), acceptsReleases: true, hasAgent: false, log: quiet },
    layers,
    has: name => layers.some(layer => layer.name === name),
    create: async name => void layers.push({ name, isGone: () => true }),
  })
  onTestFinished(releases.stop)
  const ledger = { value: ledgerWith({ a: image('a'), b: image('b') }), plans: knownPlans }
  releases.observe({ all: [ledger], of: () => ledger })
  await vi.waitUntil(() => manifest.mock.calls.length > 2 || layers.length > LIMITS.layers, 20_000)
  expect(layers).toHaveLength(LIMITS.layers)
  layers[0]!.isGone = () => true
  await vi.waitFor(() => expect(layers).toHaveLength(LIMITS.layers + 1), 20_000)
})

test.each([
  ['refuses a replica that it is assigned', undefined, 0],
  ['takes part in an undeploy', {}, 1],
])('a host at the layer limit %s', async (_, undeploy, created) => {
  const node = NODES[0]!
  const manifest = vi.fn(async () => ({ release: { layer: 'app', select: {}, undeploy } }) as never)
  const create = vi.fn(async () => undefined)
  const releases = createReleaseLayers({
    ...{ node, peers: { manifest }, tags: () => ({}), acceptsReleases: true, hasAgent: false, log: quiet, create },
    layers: Array.from({ length: LIMITS.layers }, (_, at) => ({ name: `l${at}`, isGone: () => false })),
    has: () => false,
  })
  onTestFinished(releases.stop)
  const ledger = { value: group().roll('v1', placedOn(node)).value, plans: knownPlans, host: labels }
  releases.observe({ all: [ledger], of: () => ledger })
  await vi.waitUntil(() => manifest.mock.calls.length > 1 || create.mock.calls.length > 0, 20_000)
  expect(create).toHaveBeenCalledTimes(created)
})

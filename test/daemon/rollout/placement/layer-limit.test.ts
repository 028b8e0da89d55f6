import { expect, test } from 'vitest'
import { missingReplicas } from '../../../../cli/apps/status/misplaced.ts'
import { appStatuses } from '../../../../daemon/rollout/apps/index.ts'
import { draftPlacement } from '../../../../daemon/rollout/placement/draft.ts'
import { LIMITS, RUNS_RELEASES } from '../../../../protocol/index.ts'
import { reassignment } from '../../../../rollout/index.ts'
import { image, knownPlans, NODES, NOW } from '../../../rollout/ledger/fixtures.ts'
import { labels } from '../../../rollout/ledger/formats.ts'
import { group, placedOn } from '../../../rollout/ledger/group.ts'

const placement = { replicas: 1, tags: [], hosts: [], failover: 60_000 }
const ledger = group().roll('v1', { ...placedOn(NODES[0]!), placement })
const layers = (count: number) => Array.from({ length: count }, (_, at) => ({ layer: `l${at}`, digest: image('v1') }))
const FULL = { layers: layers(LIMITS.layers) }
const ONE_FREE = { layers: layers(LIMITS.layers - 1) }
const LOST = { status: 'failed', since: 0 }

/** A view in which the first of `hosts` is assigned the app's only replica. */
function viewOf(...hosts: object[]) {
  const members = hosts.map((host, at) => ({
    id: NODES[at],
    name: `n${at}`,
    group: 'web',
    zone: 'z',
    status: 'alive',
    drained: null,
    tags: {},
    features: ['releases', 'app-ledger', 'stacks', RUNS_RELEASES],
    layers: [],
    ...host,
  }))
  return { value: ledger.value, members, labelsOf: () => labels, now: NOW, watchingSince: 0 }
}

async function statusOf(...hosts: object[]) {
  const requirements = { load: async () => undefined, of: () => undefined, plans: knownPlans }
  const state = { ...viewOf(...hosts), requirements, now: () => NOW, plan: knownPlans, statusOf: () => ({}) }
  const peers = { manifest: async () => ({ release: { select: {}, run: {} } }), report: async () => null }
  return (await appStatuses(state, { app: 'app' }, peers))[0]!
}

test('failover skips a host at the layer limit', () => {
  expect(reassignment(viewOf(LOST, ONE_FREE), ledger.app())).toEqual([NODES[1]])
  expect(reassignment(viewOf(LOST, FULL), ledger.app())).toBeUndefined()
})

test('moves a replica off a host that is at its layer limit, unless the replica is already installed', () => {
  const running = { layers: [...ONE_FREE.layers, { layer: 'app', digest: image('v1') }] }
  expect(reassignment(viewOf(running, {}), ledger.app())).toBeUndefined()
  expect(reassignment(viewOf(FULL, {}), ledger.app())).toEqual([NODES[1]])
})

test('refuses to scale onto a host at the layer limit', async () => {
  await expect(draftPlacement(viewOf({}, FULL), ledger.app(), { ...placement, replicas: 2 })).rejects.toThrow(
    'maximum of 128 layers: n1',
  )
})

test('status names the hosts that have no room for a replica', async () => {
  expect((await statusOf(FULL)).hosts[0]!.problem).toContain('maximum of 128 layers')
  expect(missingReplicas(await statusOf(LOST, FULL))).toMatch(/maximum of 128 layers .*: n1/)
})

test('keeps the limit of 16 layers while a member runs an older fleetd', async () => {
  const [busy, old] = [{ layers: layers(16) }, { features: ['releases', 'app-ledger'] }]
  const scale = (third: object) => draftPlacement(viewOf({}, busy, third), ledger.app(), { ...placement, replicas: 2 })
  await expect(scale(old)).rejects.toThrow('maximum of 16 layers (128 once fleetd is upgraded on n2): n1')
  await scale({ ...old, status: 'left' })
  expect((await statusOf(busy, old)).hosts[0]!.problem).toContain('16 in a fleet with fleetd 0.3')
})

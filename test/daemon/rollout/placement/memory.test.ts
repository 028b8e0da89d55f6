import { expect, test, vi } from 'vitest'
import { memoryForReleases } from '../../../../daemon/host/memory.ts'
import { draftPlacement } from '../../../../daemon/rollout/placement/draft.ts'
import { createRequirementsCache } from '../../../../daemon/rollout/placement/requirements.ts'
import { memoryShortage } from '../../../../daemon/rollout/placement/shortages.ts'
import { millis, type NodeId, type Placement, type Plan, RUNS_RELEASES } from '../../../../protocol/index.ts'
import { canVacate, type PlacementView, reassignment } from '../../../../rollout/index.ts'
import { image, knownPlans, NODES, NOW } from '../../../rollout/ledger/fixtures.ts'
import { type Group, group, placedOn } from '../../../rollout/ledger/group.ts'

const MIB = 2 ** 20
const [A, B, C] = NODES.toSorted().slice(0, 3) as [NodeId, NodeId, NodeId]
/** The memory limit of each test release, by digest. A name such as `db-600` gives the app and its limit in MiB. */
const LIMITS = new Map(
  ['app', 'db'].flatMap(app => [300, 600, 900].map(limit => [image(`${app}-${limit}`), limit * MIB] as const)),
)

const EVERYWHERE: Partial<Plan> = { roster: [A, B, C] }
const replicas = (count: number, failover: number | null = 60_000): Placement => ({
  replicas: count,
  failover,
  tags: [],
  hosts: [],
})
const withDatabase = (where: Partial<Plan>, limit = 600): Group =>
  group().roll(`db-${limit}`, { layer: 'db', ...where })

/** Builds a placement view of hosts a, b and c, each with 1000 MiB of memory. */
function viewOf({ value }: Group, changes: Record<string, object> = {}): PlacementView {
  const members = Object.entries({ a: A, b: B, c: C }).map(([name, id]) => ({
    id,
    name,
    group: 'web',
    zone: 'z',
    status: 'alive',
    drained: null,
    layers: [],
    since: 0,
    tags: {},
    features: [RUNS_RELEASES],
    memory: 1000 * MIB,
    ...changes[name],
  }))
  return {
    value,
    members: members as never,
    now: NOW,
    watchingSince: millis(0),
    labelsOf: ({ name, tags }) => ({ name, matches: select => select.every(([key, text]) => tags[key] === text) }),
    requirements: { of: digest => ({ memory: LIMITS.get(digest) ?? 0 }), plans: knownPlans },
  }
}

const deploy = (ledger: Group, limit: number, placement: Placement | null | undefined, changes = {}) =>
  draftPlacement(viewOf(ledger, changes), ledger.app(), placement, { memory: limit * MIB, selects: () => true })

test('places replicas on hosts with enough memory, including an exact fit', async () => {
  const ledger = withDatabase(placedOn(A))
  const small = { b: { memory: 400 * MIB } }
  expect((await deploy(ledger, 600, replicas(1), small)).hosts).toEqual(new Set([C]))
  expect((await deploy(ledger, 400, replicas(3), small)).hosts).toEqual(new Set([A, B, C]))
})

test.each([
  ['replicas', replicas(3)],
  ['a placement without replicas', { ...replicas(1), replicas: null }],
  ['no placement', null],
])('rejects a deploy that lacks memory, naming the host and its free memory (with %s)', async (_, placement) => {
  await expect(deploy(withDatabase(placedOn(A)), 600, placement)).rejects.toThrow(
    'too little memory for app, which needs 600 MiB on each host: a has 1000 MiB, and 400 MiB left beside db;',
  )
})

test("reserves an app's memory from the start of its rollout until it is undeployed", async () => {
  const starting = group().start('db-600', { layer: 'db', ...placedOn(A) })
  expect((await deploy(starting, 600, replicas(2))).hosts).toEqual(new Set([B, C]))
  const shrinking = withDatabase(EVERYWHERE).start('db-300', { layer: 'db', ...EVERYWHERE })
  await expect(deploy(shrinking, 600, null)).rejects.toThrow('too little memory')
  await expect(deploy(shrinking.finish(), 600, null)).resolves.toBeDefined()
  const undeployed = withDatabase(EVERYWHERE).roll('db:undeployed', { layer: 'db', ...EVERYWHERE })
  await expect(deploy(undeployed, 900, null)).resolves.toBeDefined()
})

test('an old release still counts towards memory usage on a host that rollout.select excludes', async () => {
  const ledger = withDatabase({ roster: [A], select: [['disk', 'ssd']] })
  const hosts = { a: { tags: { disk: 'ssd' } }, b: { layers: [{ layer: 'db', digest: image('db-900') }] } }
  await expect(deploy(ledger, 600, null, hosts)).rejects.toThrow(
    /: a has .* 400 MiB left.*; b has .* 100 MiB left[^;]*; lower/,
  )
})

test('skips the memory check for a host that is down or does not report its memory', async () => {
  const ledger = withDatabase(placedOn(A))
  await expect(deploy(ledger, 600, null, { a: { memory: undefined } })).resolves.toBeDefined()
  await expect(deploy(ledger, 600, null, { a: { status: 'failed' } })).resolves.toBeDefined()
})

test("moves a replica that outgrows its host's memory, unless the replica has data", async () => {
  const ledger = withDatabase(placedOn(A)).roll('app-300', placedOn(A))
  expect((await deploy(ledger, 400, replicas(1))).change).toEqual({})
  expect((await deploy(ledger, 600, replicas(1))).change.assignment).toEqual([B])
  await expect(deploy(ledger, 600, replicas(1, null))).rejects.toThrow('a has 1000 MiB')
})

test('an overcommitted host accepts a rollback or a release that needs no more memory', async () => {
  const ledger = withDatabase(EVERYWHERE).roll('app-600', EVERYWHERE)
  await expect(deploy(ledger, 900, undefined)).resolves.toBeDefined()
  await expect(deploy(ledger, 600, null)).resolves.toBeDefined()
  await expect(deploy(ledger, 601, null)).rejects.toThrow('too little memory')
  expect(memoryShortage(viewOf(ledger), ledger.app())?.overcommitted).toHaveLength(3)
})

test.each([
  ['fails', { status: 'failed' }],
  ['is drained', { drained: 'maintenance' }],
])('when a host %s, its replica moves only to a host with enough memory', (_, a) => {
  const ledger = withDatabase(placedOn(B)).roll('app-600', placedOn(A))
  const loaded = { layers: ['x', 'y'].map(layer => ({ layer, digest: null })) }
  const roomy = viewOf(ledger, { a, c: loaded })
  expect(reassignment(roomy, ledger.app())).toEqual([C])
  expect(memoryShortage(roomy, ledger.app())).toBeUndefined()

  const full = viewOf(ledger, { a, c: { memory: 500 * MIB } })
  expect(reassignment(full, ledger.app())).toBeUndefined()
  expect(canVacate(full, ledger.app(), A)).toBe(false)
  expect(memoryShortage(full, ledger.app())?.full).toEqual([
    { name: 'b', left: 400 * MIB },
    { name: 'c', left: 500 * MIB },
  ])
})

test('moves one replica off an overcommitted host, never a replica with data', () => {
  const moves = (ledger: Group): unknown => ['app', 'db'].map(name => reassignment(viewOf(ledger), ledger.app(name)))
  expect(moves(withDatabase(placedOn(A)).roll('app-600', placedOn(A)))).toEqual([undefined, [B]])
  const pinned = withDatabase({ ...placedOn(A), placement: replicas(1, null) })
  expect(moves(pinned.roll('app-600', placedOn(A)))).toEqual([[B], undefined])
})

test("caches the memory limit from a release's manifest, and retries a failed fetch in the background", async () => {
  const { value } = withDatabase(EVERYWHERE)
  const release = { run: { resources: { memory: '600M', swap: 'of a later version' } } }
  let answer = (_manifest: object): void => undefined
  const second = new Promise(resolve => (answer = resolve))
  const manifest = vi.fn().mockRejectedValueOnce(new Error('no answer')).mockReturnValue(second)
  let now = NOW
  const limits = createRequirementsCache({ manifest, members: () => [], plans: knownPlans, now: () => now })
  await limits.load(value)
  await limits.load(value)
  now = millis(NOW + 60_000)
  await limits.load(value)
  expect(limits.of(image('db-600')).memory).toBe(0)
  answer({ release })
  await expect.poll(() => limits.of(image('db-600')).memory).toBe(600 * MIB)
  now = millis(NOW + 120_000)
  await limits.load(value)
  expect(manifest).toHaveBeenCalledTimes(2)
})

test('the memory available to apps excludes the memory limits of layers declared in fleetd.yaml', () => {
  const layers = { cache: { driver: 'process', resources: { memory: 64 * MIB } }, system: { driver: 'exec' } }
  expect(memoryForReleases({}) - memoryForReleases(layers as never)).toBe(64 * MIB)
})

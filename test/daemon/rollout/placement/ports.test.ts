import { expect, test } from 'vitest'
import { draftPlacement } from '../../../../daemon/rollout/placement/draft.ts'
import { requirementsOf } from '../../../../daemon/rollout/placement/requirements.ts'
import { memoryShortage, portShortage } from '../../../../daemon/rollout/placement/shortages.ts'
import { millis, type NodeId, type Placement, type Plan, RUNS_RELEASES } from '../../../../protocol/index.ts'
import {
  canVacate,
  commonPort,
  type PlacementView,
  type Requirements,
  reassignment,
} from '../../../../rollout/index.ts'
import { image, knownPlans, NODES, NOW } from '../../../rollout/ledger/fixtures.ts'
import { type Group, group, placedOn } from '../../../rollout/ledger/group.ts'

const [A, B, C] = NODES.toSorted().slice(0, 3) as [NodeId, NodeId, NodeId]

const container = (...ports: string[]): Requirements => requirementsOf('oci', { run: { ports } } as never)
const program = (PORT: string, ...checks: object[]): Requirements =>
  requirementsOf('tree', { run: { env: { PORT }, checks, later: 'setting' } } as never)

/** A name such as `db-80` gives the app and its port. Each release needs one byte of memory. */
const RELEASES = new Map(
  ['app', 'db'].flatMap(app =>
    [80, 81].map(port => [image(`${app}-${port}`), { ...container(`${port}:80`), memory: 1 }] as const),
  ),
)

const replicas = (count: number | null, failover: number | null = 60_000): Placement => ({
  replicas: count,
  failover,
  tags: [],
  hosts: [],
})
const EVERYWHERE: Partial<Plan> = { roster: [A, B, C] }
const pinnedTo = (node: NodeId): Partial<Plan> => ({ ...placedOn(node), placement: replicas(1, null) })
const namedHost = (name: string, node: NodeId): Partial<Plan> => ({
  roster: [node],
  placement: { ...replicas(null), hosts: [name] },
})
const withDatabase = (where: Partial<Plan>): Group => group().roll('db-80', { layer: 'db', ...where })

/** A host that runs these apps, each with its health. */
const running = (apps: Record<string, string>): object => ({
  layers: Object.entries(apps).map(([layer, health]) => ({ layer, health, digest: image(`${layer}-80`) })),
})
const BUSY = running({ x: 'passing', y: 'passing' })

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
    ...changes[name],
  }))
  return {
    value,
    members: members as never,
    now: NOW,
    watchingSince: millis(0),
    labelsOf: ({ name, tags }) => ({ name, matches: select => select.every(([key, text]) => tags[key] === text) }),
    requirements: { of: digest => RELEASES.get(digest) ?? { memory: 0 }, plans: knownPlans },
  }
}

const deploy = (ledger: Group, port: number, placement: Placement | null | undefined, changes = {}) =>
  draftPlacement(viewOf(ledger, changes), ledger.app(), placement, { ...container(`${port}:80`), selects: () => true })

const moves = (ledger: Group, a: object = {}): unknown =>
  ['app', 'db'].map(name => reassignment(viewOf(ledger, { a }), ledger.app(name)))

test.each([
  ['one published port', container('80:8080'), container('80:80/tcp'), 80],
  ['one UDP port', container('53:53/udp'), container('53:53/UDP'), 53],
  ['other protocols', container('53:53/udp'), container('53:53'), undefined],
  ['overlapping ranges', container('80-90:80-90'), container('[::1]:85:80'), 85],
  ['other addresses', container('127.0.0.1:80:80'), container('127.0.0.2:80:80'), undefined],
  ["the host's address", container('${FLEET_ADDRESS}:80:80'), program('80', { http: 'http://${FLEET_ADDRESS}/' }), 80],
  ["the host's address and loopback", container('${FLEET_ADDRESS}:80:80'), container('127.0.0.1:80:80'), undefined],
  ['ports that the engine picks', container('80-90:80', '80'), container('80:80'), undefined],
  ['FLEET_PORT', container('${FLEET_PORT}:80'), container('${FLEET_PORT}:80', '80:80'), undefined],
  ['FLEET_PORT as PORT', program('${FLEET_PORT}', { tcp: '${FLEET_PORT}' }), container('1-999:1-999'), undefined],
  ['a port from a tag', container('${FLEET_TAG_HTTP_PORT}:80'), container('8080:80'), 8080],
  ['a tag that the host lacks', container('${FLEET_TAG_IP}:80:80'), container('80:80'), undefined],
  ['PORT with a local check', program('80', { tcp: '80' }), container('80:80'), 80],
  ['PORT without a check', program('80'), container('80:80'), undefined],
  ['PORT with a check of another host', program('80', { tcp: 'db.example:80' }), container('80:80'), undefined],
])('finds the port that two releases both claim: %s', (_, one, other, port) => {
  const [a = [], b = []] = [one, other].map(({ ports }) => ports?.({ 'http-port': '8080' }))
  expect([commonPort(a, b)?.port, commonPort(b, a)?.port]).toEqual([port, port])
})

test.each([
  ['has a replica', withDatabase(placedOn(A))],
  ['is placed by name', withDatabase(namedHost('a', A))],
  ['is being deployed', group().start('db-80', { layer: 'db', ...placedOn(A) })],
])('a deploy avoids the host where an app with its port %s', async (_, ledger) => {
  expect((await deploy(ledger, 80, replicas(2), { b: BUSY, c: BUSY })).hosts).toEqual(new Set([B, C]))
  expect((await deploy(ledger, 81, replicas(1), { b: BUSY, c: BUSY })).hosts).toEqual(new Set([A]))
  for (const placement of [replicas(3), replicas(null), null])
    await expect(deploy(ledger, 80, placement)).rejects.toThrow(
      'cannot place app: a: app db already uses port 80; choose',
    )
})

test('an app on every host has its port until a release without it is done, or it is undeployed', async () => {
  const changing = withDatabase(EVERYWHERE).start('db-81', { layer: 'db', ...EVERYWHERE })
  for (const port of [80, 81]) await expect(deploy(changing, port, replicas(1))).rejects.toThrow(`port ${port}`)
  await expect(deploy(changing.finish(), 80, replicas(1))).resolves.toBeDefined()
  const undeployed = withDatabase(EVERYWHERE).roll('db:undeployed', { layer: 'db', ...EVERYWHERE })
  await expect(deploy(undeployed, 80, null)).resolves.toBeDefined()
})

test('a release that changes to a taken port moves its replica, unless that is pinned', async () => {
  const hosts = { a: running({ app: 'passing' }) }
  const ledger = withDatabase(placedOn(A)).roll('app-81', placedOn(A))
  expect((await deploy(ledger, 81, replicas(1), hosts)).change).toEqual({})
  expect((await deploy(ledger, 80, replicas(1), hosts)).change.assignment).toEqual([B])
  const pinned = withDatabase(placedOn(A)).roll('app-81', pinnedTo(A))
  await expect(deploy(pinned, 80, replicas(1, null), hosts)).rejects.toThrow('a: app db already uses port 80')
  await expect(deploy(pinned, 80, undefined, hosts)).resolves.toBeDefined()
})

test('an app that fails for lack of a port does not block deploys of the app that has it', async () => {
  const ledger = withDatabase(pinnedTo(A)).roll('app-80', placedOn(A))
  expect((await deploy(ledger, 80, replicas(1), { a: running({ app: 'passing', db: 'failing' }) })).change).toEqual({})
  const { change } = await deploy(ledger, 80, replicas(1), { a: running({ app: 'failing', db: 'passing' }) })
  expect(change.assignment).toEqual([B])
})

test.each([
  ['fails', { status: 'failed' }],
  ['is drained', { drained: 'maintenance' }],
])('when a host %s, its replica moves only to a host where its port is free', (_, a) => {
  const ledger = withDatabase(placedOn(B)).roll('app-80', placedOn(A))
  const free = viewOf(ledger, { a, c: BUSY })
  expect(reassignment(free, ledger.app())).toEqual([C])
  expect(portShortage(free, ledger.app())).toBeUndefined()

  const full = viewOf(ledger, { a, c: { memory: 0 } })
  expect(reassignment(full, ledger.app())).toBeUndefined()
  expect(canVacate(full, ledger.app(), A)).toBe(false)
  expect(portShortage(full, ledger.app())?.taken).toEqual([{ name: 'b', app: 'db', port: 80, protocol: 'tcp' }])
  expect(memoryShortage(full, ledger.app())?.full).toEqual([{ name: 'c', left: 0 }])
})

test.each([
  [{}, [undefined, [B]]],
  [{ app: 'failing', db: 'failing' }, [undefined, [B]]],
  [{ app: 'passing', db: 'failing' }, [undefined, [B]]],
  [{ app: 'failing', db: 'passing' }, [[B], undefined]],
  [{ db: 'passing' }, [[B], undefined]],
  [{ app: 'passing', db: 'passing' }, [undefined, undefined]],
  [{ app: 'passing', db: 'unknown' }, [undefined, undefined]],
])('of two replicas with one port on a host that runs %j, at most one moves, and not one that serves', (apps, to) => {
  expect(moves(withDatabase(placedOn(A)).roll('app-80', placedOn(A)), running(apps))).toEqual(to)
})

test('nothing moves again once a conflict is settled', () => {
  const ledger = withDatabase(placedOn(A)).roll('app-80', placedOn(A))
  ledger.act({ type: 'assign', app: 'db', placement: ledger.app('db').placement, from: [A], to: [B] } as never)
  expect(moves(ledger, running({ app: 'failing', db: 'failing' }))).toEqual([undefined, undefined])
})

test.each([
  ['is pinned', pinnedTo(A)],
  ['is placed by name', namedHost('a', A)],
])('a replica gives way to an app that %s only if it does not serve', (_, where) => {
  const ledger = withDatabase(where).roll('app-80', placedOn(A))
  expect(moves(ledger)).toEqual([[B], undefined])
  const a = running({ app: 'passing', db: 'failing' })
  expect(moves(ledger, a)).toEqual([undefined, undefined])
  expect(['app', 'db'].map(name => portShortage(viewOf(ledger, { a }), ledger.app(name))?.blocked)).toEqual([
    undefined,
    [{ name: 'a', app: 'app', port: 80, protocol: 'tcp' }],
  ])
})

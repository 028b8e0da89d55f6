import { describe, expect, test } from 'vitest'
import { draftPlacement } from '../../../../daemon/rollout/placement/draft.ts'
import { MOVES_FEATURE, type NodeId, type Placement, RUNS_RELEASES } from '../../../../protocol/index.ts'
import { dataUpdate } from '../../../../rollout/duties/record-data.ts'
import { installRefusal, reassignment } from '../../../../rollout/index.ts'
import { dataRecordOf } from '../../../../rollout/placement/data.ts'
import { image, knownPlans, NODES, NOW } from '../../../rollout/ledger/fixtures.ts'
import { type Group, group } from '../../../rollout/ledger/group.ts'

const [a, b, c] = NODES as [NodeId, NodeId, NodeId]
const pinned = (more: Partial<Placement>): Placement => ({
  replicas: null,
  tags: [],
  hosts: [],
  failover: null,
  ...more,
})
const on = (...hosts: NodeId[]) => ({ roster: hosts, placement: pinned({ hosts }) })
const replicasOn = (...hosts: NodeId[]) => ({
  roster: hosts,
  assignment: hosts,
  placement: pinned({ replicas: hosts.length }),
})

const runs = (data?: object) => ({
  layers: [{ layer: 'app', digest: image('v1'), version: 'v1', state: 'running', health: 'passing', data }],
})
const withData = (since = 1) => runs({ since })

/** `hosts` overrides what each member reports. Null takes it off the member list. */
const viewOf = (ledger: Group, hosts: Record<NodeId, object | null> = {}, restored: NodeId[] = []) => ({
  value: ledger.value,
  plans: knownPlans,
  now: NOW,
  watchingSince: NOW,
  restored,
  labelsOf: ({ name, disk }: never) => ({
    name,
    matches: (tags: [string, string][]) => tags.every(([, is]) => is === disk),
  }),
  members: [a, b, c]
    .filter(id => hosts[id] !== null)
    .map(id => ({
      id,
      name: id,
      group: 'web',
      zone: 'z',
      status: 'alive',
      drained: null,
      layers: [],
      disk: 'ssd',
      features: [RUNS_RELEASES, 'app-data', MOVES_FEATURE],
      ...hosts[id],
    })) as never,
})

/** Lets the voters record what the hosts report, and returns the hosts that the ledger then lists. */
function record(ledger: Group, hosts: Parameters<typeof viewOf>[1]): NodeId[] {
  const update = dataUpdate(viewOf(ledger, hosts), ledger.app())
  if (update !== undefined) ledger.act(update)
  expect(dataUpdate(viewOf(ledger, hosts), ledger.app())).toBeUndefined()
  return ledger.app().data?.hosts.map(({ node }) => node) ?? []
}

describe("the ledger's record of an app's data", () => {
  test('lists the oldest data first, whatever the clocks of later hosts say', () => {
    const ledger = group().roll('v1', replicasOn(a, b, c))
    expect(record(ledger, { [a]: runs() })).toEqual([])
    expect(record(ledger, { [b]: withData(6), [c]: withData(5) })).toEqual([c, b])
    expect(record(ledger, { [a]: withData(1) })).toEqual([c, b, a])
  })

  test.each([
    ['is down', { ...withData(), status: 'failed' }],
    ['has left', { status: 'left' }],
    ['is no longer listed', null],
    ['is in another group', { group: 'prod', ...runs() }],
    ['has lost its tag', { disk: 'hdd' }],
    ['runs fleetd 0.3', { ...runs(), features: [RUNS_RELEASES] }],
  ])('keeps a host that %s', (_, host) => {
    const ledger = group().roll('v1', { roster: [a], placement: pinned({ tags: [['disk', 'ssd']] }) })
    record(ledger, { [a]: withData() })
    expect(record(ledger.roll('v2', { roster: [b] }), { [a]: host })).toEqual([a])
  })

  test.each([{ disk: 'hdd' }, { group: 'prod' }])('keeps a host that gets %j just after a new placement', host => {
    const ledger = group().roll('v1', on(a))
    record(ledger, { [a]: withData() })
    ledger.roll('v1', { roster: [a], placement: pinned({ tags: [['disk', 'ssd']] }) })
    expect(record(ledger, { [a]: host })).toEqual([a])
  })

  test('drops a host whose app has deleted its files, or was moved or purged', () => {
    const ledger = group().roll('v1', on(a, b, c))
    record(ledger, { [a]: withData(), [b]: withData(), [c]: withData() })
    expect(record(ledger, { [a]: runs() })).toEqual([b, c])
    expect(record(ledger.roll('v1', on(c)), { [b]: withData() })).toEqual([c])
    expect(record(ledger.roll('app:undeployed', { roster: [c] }), {})).toEqual([c])
    expect(record(ledger.roll('app:purged', { roster: [c] }), { [c]: withData() })).toEqual([])
  })

  test('refuses an update that another voter has overtaken', () => {
    const ledger = group().roll('v1', on(a, b))
    const late = dataUpdate(viewOf(ledger, { [b]: withData() }), ledger.app())!
    record(ledger, { [a]: withData() })
    expect(ledger.attempt(late)).toMatchObject({ refused: 'stale' })
  })

  test('refuses an update that was prepared before a rollout completed', () => {
    const ledger = group().roll('v1', on(a, b))
    record(ledger, { [a]: withData(), [b]: withData() })
    const late = dataUpdate(viewOf(ledger.roll('v1', on(a))), ledger.app())!
    ledger.roll('v1', on(b))
    expect(ledger.attempt(late)).toMatchObject({ refused: 'stale' })
    expect(record(ledger, {})).toEqual([b])
  })

  test.each([
    ['the newest host that is gone', [1, 3, 5], 9, [0, 1, 2, 3, 4, 6, 7, 8]],
    ['hosts that are gone before the newest hosts', [1], 11, [0, 2, 3, 4, 5, 6, 7, 8]],
    ['nothing while it has room', [1, 3, 5], 8, [0, 1, 2, 3, 4, 5, 6, 7]],
  ])('when full, gives up %s', (_, gone, count, kept) => {
    const hosts = Array.from({ length: count }, (_, at) => ({ node: `${at}` as NodeId, name: `n${at}` }))
    const app = {
      ...group()
        .roll('v1', { roster: [a] })
        .app(),
      data: { generation: 1, hosts: hosts.slice(0, 8) },
    }
    const reports = hosts.slice(8).map((host, since) => ({ ...host, data: { since } }))
    const stateOf = (node: NodeId) => (gone.includes(Number(node)) ? 'gone' : 'present')
    const recorded = dataRecordOf(app, knownPlans, reports, { isPlaced: () => true, stateOf })
    expect(recorded.hosts.map(({ node }) => Number(node))).toEqual(kept)
  })

  test.each([
    ['pins an app whose failover time is the default', true, { since: 1 }, null],
    ['leaves a failover time that the file sets', false, { since: 1 }, 60_000],
    ['leaves the default if all files are hidden', true, { since: 1, hidden: true }, 60_000],
  ])('%s', (_, defaultFailover, data, failover) => {
    const plan = { ...replicasOn(a), placement: pinned({ replicas: 1, failover: 60_000 }) }
    const ledger = group()
      .roll('v1', { ...plan, defaultFailover })
      .roll('v1', plan)
    record(ledger, { [a]: runs(data) })
    expect(ledger.app().placement!.failover).toBe(failover)
  })
})

test('the voters leave a pinned replica on a host that no longer matches, or is in another group', () => {
  const ledger = group().roll('v1', { ...replicasOn(a), placement: pinned({ replicas: 1, tags: [['disk', 'ssd']] }) })
  for (const host of [{ disk: 'hdd' }, { group: 'prod' }])
    expect(reassignment(viewOf(ledger, { [a]: host }), ledger.app())).toBeUndefined()
})

describe('a draft', () => {
  const ledger = group().roll('v1', replicasOn(b, c))
  const hosts = { [b]: withData(2), [c]: withData(1) }
  record(ledger, hosts)
  const draft = (placement: Placement | null, more = {}, restored: NodeId[] = []) =>
    draftPlacement(viewOf(ledger, { ...hosts, ...more }, restored), ledger.app(), placement)

  test('scales down to the oldest data, even if its host is down', async () => {
    for (const more of [{}, { [c]: { ...withData(1), status: 'failed' } }])
      expect(await draft(pinned({ replicas: 1 }), more)).toEqual({
        change: { placement: pinned({ replicas: 1 }), assignment: [c] },
        hosts: new Set([c]),
      })
  })

  test.each([
    ['adds a replica', pinned({ replicas: 3 }), false],
    ['drops the newer data', pinned({ hosts: [c] }), false],
    ['drops the oldest data', pinned({ hosts: [b] }), true],
    ['exchanges a replica', pinned({ hosts: [a, c] }), true],
    ['moves the app', pinned({ hosts: [a] }), true],
    ['moves the app and sets a failover time', pinned({ hosts: [a], failover: 1_000 }), false],
    ['removes the placement', null, false],
  ])('that %s is judged by the data that it leaves behind', async (_, placement, isLoss) => {
    expect((await draft(placement)).dataLoss !== undefined).toBe(isLoss)
  })

  test('gives the replica of a lost host to the host on which the data was restored', async () => {
    const lost = group().roll('v1', replicasOn(a))
    record(lost, { [a]: withData() })
    lost.act({ type: 'write-off', node: a, reason: '' })
    const redeploy = (restored: NodeId[]) =>
      draftPlacement(viewOf(lost, { [a]: null }, restored), lost.app(), lost.app().placement)
    expect((await redeploy([])).dataLoss?.message).toContain(`its data, which is on ${a} (gone)`)
    expect(await redeploy([c])).toMatchObject({ change: { assignment: [c] } })
    expect((await redeploy([c])).dataLoss).toBeUndefined()
  })
})

describe('a draft that may move data', () => {
  const movesOf = async (ledger: Group, hosts: Parameters<typeof viewOf>[1], to: NodeId[]) =>
    (await draftPlacement(viewOf(ledger, hosts), ledger.app(), pinned({ hosts: to }), undefined, undefined, 'pinned'))
      .change.moves
  const inState = (state: string) => ({ layers: [{ ...runs().layers[0], state, health: 'unknown' }] })

  test.each([
    ['has no data yet', runs()],
    ['was last heard of while it verified the release', inState('verifying')],
    ['was last heard of before it installed the release', {}],
    ['runs a program that keeps exiting', inState('failed')],
  ])('moves the app from a host that %s', async (_, host) => {
    expect(await movesOf(group().roll('v1', on(a)), { [a]: host }, [b])).toEqual([{ from: a, to: b }])
  })

  test('plans no move from a host that is down, or has never had the app', async () => {
    expect(await movesOf(group().roll('v1', on(a)), { [a]: { ...runs(), status: 'failed' } }, [b])).toBeUndefined()
    const ledger = group().roll('v1', { ...on(a, b), roster: [a] })
    expect(await movesOf(ledger, { [a]: runs() }, [a, c])).toBeUndefined()
  })

  test.each([
    ['one without data is exchanged', [b, c], { from: a, to: c }],
    ['only one of the two can move', [c], { from: b, to: c }],
  ])('of two replicas, if %s', async (_, to, move) => {
    const [ledger, hosts] = [group().roll('v1', on(a, b)), { [a]: runs(), [b]: withData() }]
    record(ledger, hosts)
    expect(await movesOf(ledger, hosts, to)).toEqual([move])
  })
})

test.each([
  ['beside a host with data', b, {}, 'none', undefined],
  ['while the host with the data is failed', b, { [a]: { status: 'failed' } }, 'none', `is on ${a} (failed)`],
  ['on outdated data', b, { [a]: { disk: 'hdd' } }, 'own', `is on ${a} (outside the placement)`],
  ['on restored data', b, { [a]: null }, 'restored', undefined],
  ['on its own data', a, {}, 'own', undefined],
  ['where its data has vanished', a, {}, 'none', 'on this host is gone'],
] as const)('a host decides whether to install a pinned app %s', (_, node, hosts, local, refusal) => {
  const ledger = group().roll('v1', { roster: [a], placement: pinned({ tags: [['disk', 'ssd']] }) })
  record(ledger, { [a]: withData() })
  expect(installRefusal(viewOf(ledger, hosts), ledger.app(), node, local)).toEqual(
    refusal && expect.stringContaining(refusal),
  )
})

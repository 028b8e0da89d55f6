import { describe, expect, test } from 'vitest'
import { millis, type NodeId } from '../../../protocol/index.ts'
import { FailoverLog, type GroupFacts, troublesIn, type WatchedSettings } from '../../../rollout/index.ts'
import { memberView } from '../../support/members.ts'
import { image, knownPlans, NODES, NOW } from '../ledger/fixtures.ts'
import { labels, withRollout } from '../ledger/formats.ts'
import { group, placedOn } from '../ledger/group.ts'

const [A, B, C] = NODES as [NodeId, NodeId, NodeId]
const MINUTE = 60_000

/** Three hosts n0, n1 and n2, which are the voters, and on which `app` is healthy. */
function fleet(ledger = group('per-app').roll('v1'), settings: WatchedSettings | null = {}) {
  const layer = { layer: 'app', digest: image('v1'), version: 'v1', state: 'running', progress: 1, health: 'passing' }
  const members = [A, B, C].map((id, at) =>
    memberView(`n${at}`, { id, group: 'web', since: NOW, layers: [{ ...layer }] as never }),
  )
  const find = (node: NodeId) => members.find(({ id }) => id === node)
  const failovers = new FailoverLog()
  const self = {
    ledger,
    members,
    now: NOW,
    host: (at: number, change: object) => void Object.assign(members[at]!, change),
    app: (at: number, change: object) => void Object.assign(members[at]!.layers[0]!, change),
    assign(to: NodeId[], failedOn?: NodeId[]) {
      const app = ledger.app()
      failovers.observe(ledger.value, { find }, self.now)
      const failures = failedOn && { failedOn: { from: app.failedOn ?? [], to: failedOn } }
      ledger.act({ type: 'assign', app: 'app', placement: app.placement, from: app.assignment!, to, ...failures })
      failovers.observe(ledger.value, { find }, self.now)
    },
    troubles(change: Partial<GroupFacts> = {}) {
      const now = { steady: self.now, wall: self.now }
      const value = { ...ledger.value, voters: [A, B, C] }
      const facts = { group: 'web', members, ledger: value, plans: knownPlans, now, find, labelsOf: () => labels }
      return troublesIn({ ...facts, settingsOf: () => settings ?? undefined, ...change }, failovers)
    },
    present: (): string[] => self.seen().filter(text => text.startsWith('present')),
    seen: (change?: Partial<GroupFacts>) => self.troubles(change).map(({ state, summary }) => `${state}: ${summary}`),
  }
  return self
}

test('a healthy group has no trouble', () => expect(fleet().seen()).toEqual([]))

describe('a host that is down', () => {
  test('is trouble, and with a second one the quorum is lost', () => {
    const web = fleet()
    web.host(0, { status: 'failed' })
    expect(web.seen()).toEqual(['present: host n0 in web is down'])
    web.host(1, { status: 'failed' })
    expect(web.troubles()[0]).toMatchObject({ kind: 'quorum-lost', state: 'present', hosts: ['n0', 'n1'] })
  })

  test('is excused while it is drained, and for 15 minutes of a reboot', () => {
    const web = fleet()
    web.host(0, { status: 'failed', drained: 'a new disk' })
    web.ledger.act({ type: 'grant', node: B, zone: 'z', unavailable: [], reboot: 'agent' })
    web.host(1, { status: 'failed' })
    expect(web.present()).toEqual([])
    web.now = millis(NOW + 16 * MINUTE)
    expect(web.present()).toEqual(['present: group web has lost its quorum', 'present: host n1 in web is down'])
  })

  test('is no trouble once a rebuilt host has its name', () => {
    const web = fleet()
    web.host(0, { status: 'failed' })
    web.members.push(memberView('n0', { id: NODES[4]!, group: 'web' }))
    expect(web.seen()).toEqual([])
  })

  test('is trouble for a device only past its contact deadline', () => {
    const web = fleet()
    web.host(0, { status: 'away', class: 'intermittent' })
    expect(web.seen()).toEqual([])
    web.host(0, { status: 'overdue' })
    expect(web.troubles()).toMatchObject([{ summary: 'host n0 in web is overdue', severity: 'warning' }])
  })
})

test('a ledger that never answers has lost its quorum, and one that is only unknown has not', () => {
  expect(fleet().seen({ ledger: undefined })).toEqual([])
  expect(fleet().seen({ ledger: 'unreadable' })).toEqual(['present: group web has lost its quorum'])
})

describe('an app', () => {
  test('is trouble while it fails, and its alert stays open while a fix starts', () => {
    const web = fleet()
    web.app(1, { health: 'failing' })
    expect(web.seen()).toEqual(['present: app in web is failing on 1 of 3 hosts'])
    web.app(1, { state: 'verifying' })
    expect(web.troubles()).toMatchObject([{ key: 'app/web/app', state: 'uncertain' }])
  })

  test('is not taken for repaired when the host on which it failed goes down', () => {
    const web = fleet()
    web.app(1, { health: 'failing' })
    web.host(1, { status: 'failed' })
    expect(web.troubles()).toContainEqual(expect.objectContaining({ key: 'app/web/app', state: 'uncertain' }))
  })

  test('is no trouble because one of its hosts is drained, unless it was failing there', () => {
    const web = fleet()
    web.host(0, { drained: 'a new disk' })
    expect(web.seen()).toEqual([])
    web.app(0, { health: 'failing' })
    expect(web.troubles()).toMatchObject([{ key: 'app/web/app', state: 'uncertain' }])
  })

  test.each([
    ['has completed on a host that is down', { status: 'failed' }, { completed: 'one-shot' }],
    ['is on a device that is away', { status: 'away', class: 'intermittent' }, {}],
  ])('is no trouble if its only replica %s', (_, host, app) => {
    const web = fleet(group('per-app').roll('v1', placedOn(A)))
    for (const at of [1, 2]) web.host(at, { layers: [] })
    web.host(0, host)
    web.app(0, app)
    expect(web.troubles().filter(({ kind }) => kind === 'app-failing')).toEqual([])
  })

  test('is trouble if a service fails its own checks', () => {
    const web = fleet(undefined, { services: { http: {} as never } })
    web.host(0, { services: [{ name: 'other', health: 'failing' }] })
    expect(web.seen()).toEqual([])
    web.host(0, { services: [{ name: 'http', health: 'failing' }] })
    expect(web.seen()).toEqual(['present: app in web is failing on 1 of 3 hosts'])
  })
})

describe('a rollout', () => {
  test('that a host fails is a rollback until a later one succeeds, and no news some minutes after', () => {
    const web = fleet()
    web.ledger.start('v2').step(A, 'rolledback').finish()
    expect(web.troubles()).toMatchObject([{ kind: 'rollback', state: 'present', cause: 'n0 failed: the check failed' }])
    web.ledger.roll('v3')
    expect(web.troubles()).toMatchObject([{ kind: 'rollback', state: 'over' }])
    web.now = millis(NOW + 6 * MINUTE)
    expect(web.troubles().filter(({ isEvent }) => isEvent)).toEqual([])
  })

  test.each(['pause', 'abort'] as const)('is not over because its rollback gets the order to %s', order => {
    const web = fleet()
    web.ledger.start('v2').step(B).step(A, 'rolledback').order(order)
    expect(web.troubles()).toMatchObject([{ key: 'rollback/web/app/2', state: 'uncertain' }])
  })

  test.each(['undo', 'pause', 'abort'] as const)("is no trouble after an operator's %s", order => {
    const web = fleet()
    web.ledger.start('v2').step(A).order(order)
    expect(web.present()).toEqual([])
  })

  test('that fails with no way back is trouble', () => {
    const web = fleet(group('per-app').start('v1').step(A, 'rolledback'))
    expect(web.present()).toEqual(['present: the rollout of v1 in web has failed'])
  })
})

describe('a failover', () => {
  const onA = () => {
    const web = fleet(group('per-app').roll('v1', placedOn(A)))
    for (const at of [1, 2]) web.host(at, { layers: [] })
    return web
  }
  const failovers = (web: ReturnType<typeof fleet>) => web.seen().filter(text => text.includes('failed over'))

  test('lasts until the app serves on its new host', () => {
    const web = onA()
    web.host(0, { status: 'failed' })
    expect(web.seen()).toContain('present: app in web runs on no host')
    web.assign([B])
    expect(failovers(web)).toEqual(['present: app in web failed over from n0 to n1'])
    web.host(1, { layers: web.members[0]!.layers })
    expect(web.seen()).toEqual(['present: host n0 in web is down', 'over: app in web failed over from n0 to n1'])
  })

  test('that repeats an earlier one has a key of its own', () => {
    const web = onA()
    const keys = () => web.troubles().flatMap(({ kind, key }) => (kind === 'failover' ? key : []))
    for (const [down, up, to] of [
      [0, 1, B],
      [1, 0, A],
      [0, 1, B],
    ] as const) {
      web.host(down, { status: 'failed' })
      web.host(up, { status: 'alive' })
      web.assign([to])
    }
    expect(new Set(keys()).size).toBe(3)
  })

  test('of a failing replica is reported once the old one is dropped', () => {
    const web = onA()
    web.assign([A, B], [A])
    expect(failovers(web)).toEqual([])
    web.assign([B])
    expect(web.troubles().find(({ kind }) => kind === 'failover')!.cause).toContain('It kept failing on n0')
  })

  test('is not reported for a trial that is given up, or for a drain', () => {
    const web = onA()
    web.assign([A, B], [A])
    web.assign([A, C], [A, B])
    web.assign([A], [])
    web.assign([A, B])
    web.assign([B])
    expect(failovers(web)).toEqual([])
  })
})

describe('a job', () => {
  const jobs = { backup: { schedule: '0 * * * *', timezone: 'UTC' } } as never
  function run(web: ReturnType<typeof fleet>, id: number, code?: number) {
    const common = { app: 'app', job: 'backup', due: NOW + id, node: A, id }
    web.ledger.act({ type: 'claim', ...common, timeout: 1000, schedule: 's' })
    if (code !== undefined) web.ledger.act({ type: 'finish', ...common, outcome: 'exited', code })
  }
  const causes = (web: ReturnType<typeof fleet>) => web.troubles().flatMap(({ job, cause }) => (job ? cause : []))

  test('is trouble from a failed run until one succeeds', () => {
    const web = fleet(undefined, { jobs })
    for (const id of [1, 2]) run(web, id, 1)
    run(web, 3)
    expect(causes(web)).toEqual([expect.stringMatching(/exit code 1 \(on n0.*its last 2 runs have failed/)])
    web.ledger.act({
      type: 'finish',
      app: 'app',
      job: 'backup',
      due: NOW + 3,
      node: A,
      id: 3,
      outcome: 'exited',
      code: 0,
    })
    expect(causes(web)).toEqual([])
  })

  test('is trouble as soon as its host goes down during a run', () => {
    const web = fleet(undefined, { jobs })
    run(web, 1)
    expect(causes(web)).toEqual([])
    web.host(0, { status: 'failed' })
    expect(causes(web)).toEqual([expect.stringContaining('n0 went down during the run')])
  })

  test('is trouble if it does not start, unless its last run is still going', () => {
    const web = fleet(undefined, { jobs })
    web.now = millis(NOW + 66 * MINUTE)
    expect(causes(web)).toEqual([expect.stringContaining('has not run since it was due')])
    run(web, 1)
    expect(causes(web)).toEqual([])
  })

  test('is not late for a time that passed while its release was being deployed', () => {
    const ledger = group('per-app').roll('v1')
    ledger.value = withRollout(ledger.value, { progressAt: millis(NOW + 65 * MINUTE) })
    const web = fleet(ledger, { jobs })
    web.now = millis(NOW + 66 * MINUTE)
    expect(causes(web)).toEqual([])
  })

  test('that the release no longer has is no trouble, and is uncertain while the release is unknown', () => {
    const web = fleet()
    run(web, 1, 1)
    expect(web.seen()).toEqual([])
    expect(fleet(web.ledger, null).troubles()).toMatchObject([{ job: 'backup', state: 'uncertain' }])
  })
})

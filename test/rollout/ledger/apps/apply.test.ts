import { describe, expect, test } from 'vitest'
import { type NodeId, recoverySchema } from '../../../../protocol/index.ts'
import {
  apply,
  appState,
  decodeValue,
  draftRecovery,
  encodeValue,
  findRecoveryDefect,
  recovered,
} from '../../../../rollout/index.ts'
import { image, knownPlans, NODES, NOW } from '../fixtures.ts'
import { refused, view } from '../formats.ts'
import { grant, group, placedOn } from '../group.ts'

const [a, b, c] = NODES as [NodeId, NodeId, NodeId]
const DB = { layer: 'db' }

describe("two apps in one group's ledger", () => {
  const rolling = () => group().roll('v1').roll('db1', DB).start('v2').start('db2', DB)

  test('two apps roll out concurrently, even on one host, each within its own budget', () => {
    const ledger = rolling()
      .act(grant(a, { app: 'app' }))
      .act(grant(a, { app: 'db' }))
    for (const app of ['app', 'db']) expect(ledger.attempt(grant(b, { app }))).toMatchObject({ refused: 'budget' })
    ledger.release(a, 'db').finish()
    expect([ledger.app().phase, ledger.app('db').phase]).toEqual(['rolling', 'done'])
    expect(() => ledger.start('v3')).toThrow(/generation 3 of app is active/)
  })

  test("one app's failure does not affect the other app's rollout", () => {
    const ledger = rolling()
      .act(grant(a, { app: 'app' }))
      .release(a, 'app', 'rolledback')
      .finish()
    expect(ledger.app()).toMatchObject({ phase: 'rolled-back', reason: { code: 'host-failed', node: a } })
    expect(view(ledger.value).targets).toEqual({ app: image('v1'), db: image('db2') })
  })

  test("pausing one app's rollout does not pause another app's rollout", () => {
    const ledger = rolling()
      .act({ type: 'pause', reason: '', meant: { generation: 3, wave: 0 } })
      .finish()
    expect([ledger.app().phase, ledger.app('db').phase]).toEqual(['paused', 'done'])
  })

  test("a host on which one app is unhealthy counts only against that app's budget", () => {
    const unavailable = [{ node: c, zone: 'z', apps: ['db'] }]
    expect(['app', 'db'].map(app => refused(rolling().value, grant(a, { app, unavailable })))).toEqual([
      'allowed',
      'budget',
    ])
  })

  test('the limit on how many hosts may hold permits at once is shared by all apps', () => {
    const { value } = rolling().act(grant(a, { app: 'app', cap: 1 }))
    expect([a, b].map(node => refused(value, grant(node, { app: 'db', cap: 1 })))).toEqual(['allowed', 'budget'])
    expect(refused(value, grant(b, { app: 'db', cap: 2 }))).toBe('allowed')
  })

  test('writing off a lost host unblocks every app rollout that was waiting for it', () => {
    const ledger = rolling()
    for (const app of ['app', 'db']) {
      for (const node of [a, b]) ledger.act(grant(node, { app })).release(node, app)
      ledger.act(grant(c, { app }))
    }
    ledger.act({ type: 'write-off', node: c, reason: 'gone' })
    expect([ledger.app().phase, ledger.app('db').phase, ledger.value.permits]).toEqual(['done', 'done', []])
  })
})

test('a host can be drained only if the disruption budgets of all its apps allow it', () => {
  const drain = (node: NodeId, ...apps: string[]) => grant(node, { drain: true, apps })
  const ledger = group()
    .roll('db1', DB)
    .roll('v1', { maxUnavailable: 2 })
    .act(drain(a, 'app', 'db'))
  expect(ledger.attempt(drain(b, 'app', 'db'))).toMatchObject({
    refused: 'budget',
    reason: expect.stringMatching(/^db: /),
  })
  expect(ledger.act(drain(b, 'app')).attempt(drain(c, 'app'))).toMatchObject({ refused: 'budget' })
})

test("a drain counts against the budget of an app that is past the first 16 of its host's", () => {
  const drain = (node: NodeId, prefix: string) =>
    grant(node, { drain: true, apps: [...Array.from({ length: 20 }, (_, at) => `${prefix}${at}`), 'db'] })
  const ledger = group().roll('db1', DB).act(drain(a, 'a'))
  expect(ledger.value.permits[0]!.apps).toHaveLength(16)
  expect(ledger.attempt(drain(b, 'b'))).toMatchObject({ reason: expect.stringMatching(/^db: /) })
})

describe('OS rollouts', () => {
  const OS = { layer: 'os', maxUnavailable: 3 }
  const system = (node: NodeId, rest = {}) => grant(node, { app: 'os', apps: ['os', 'db'], ...rest })
  const rolling = (rest = {}) =>
    group()
      .roll('os1', OS)
      .roll('db1', DB)
      .start('os2', { ...OS, ...rest })

  test('an OS update must stay within the disruption budget of every app on the host', () => {
    const ledger = rolling().act(system(a))
    expect(ledger.attempt(system(b))).toMatchObject({ refused: 'budget', reason: expect.stringMatching(/^db: /) })
    expect(refused(ledger.value, system(b, { apps: ['os'] }))).toBe('allowed')
  })

  test("an OS update waits while an unhealthy host is using up an app's disruption budget", () => {
    const unavailable = [{ node: c, zone: 'z', apps: ['db'] }]
    expect(refused(rolling().value, system(a, { unavailable }))).toBe('budget')
  })

  test("an OS rollout and an app rollout share the app's budget and never overlap on a host", () => {
    const ledger = rolling()
      .start('db2', DB)
      .act(grant(a, { app: 'db' }))
    expect([a, b].map(node => refused(ledger.value, system(node)))).toEqual(['turn', 'budget'])
    ledger.release(a, 'db').act(system(b))
    expect([b, c].map(node => refused(ledger.value, grant(node, { app: 'db' })))).toEqual(['turn', 'budget'])
  })

  test("an OS update neither fails nor blocks an app's rollout", () => {
    const ledger = rolling()
      .start('db2', { ...DB, maxUnavailable: 2 })
      .step(a)
      .act(system(a))
    expect(ledger.attempt({ type: 'unwell', node: a, generation: 4, reason: 'down' })).toMatchObject({
      refused: 'turn',
    })
    expect(ledger.step(b).step(c).app('db').phase).toBe('done')
  })

  test("an OS rollout with the at-once strategy ignores the apps' disruption budgets", () => {
    expect(refused(rolling({ strategy: 'at-once' }).act(system(a)).value, system(b))).toBe('allowed')
  })
})

test('rejects a permit request that names no app, and advises an upgrade', () => {
  expect(apply(group().start('v1').value, grant(a), knownPlans)).toMatchObject({
    reason: expect.stringContaining('upgrade'),
  })
})

test('grants only one reinstall permit at a time for layers that have never been rolled out', () => {
  const { value } = group()
    .roll('v1')
    .act(grant(a, { converge: 'base' }))
  expect(refused(value, grant(a, { converge: 'firmware' }))).toBe('turn')
  expect(refused(value, grant(b, { converge: 'base' }))).toBe('budget')
})

test("onFailure: stop applies only to an app's first rollout", () => {
  const ledger = group().start('v1', { onFailure: 'stop' }).step(a, 'rolledback')
  expect(ledger.app()).toMatchObject({ phase: 'aborted', stopped: true, target: null, denied: [image('v1')] })
  ledger.roll('v2').start('v3', { onFailure: 'stop' }).step(a, 'rolledback')
  expect(ledger.app()).toMatchObject({ phase: 'rolled-back', stopped: false, target: { image: image('v2') } })
})

describe('placement', () => {
  test('replicas stay assigned to the same hosts until a rollout with a new placement completes', () => {
    const ledger = group().roll('v1', placedOn(a)).start('v1', placedOn(b))
    expect(ledger.app().assignment).toEqual([a])
    expect(
      ledger
        .finish()
        .roll('v2', { roster: [b] })
        .app().assignment,
    ).toEqual([b])
  })

  test("draining a host counts against an app's disruption budget if a replica is moving to that host", () => {
    const moving = () => group().roll('v1', placedOn(a)).start('v2', placedOn(b, c)).step(b)
    const drain = (node: NodeId) => grant(node, { drain: true, apps: ['app'] })
    const ledger = moving().act(drain(b))
    expect(refused(ledger.value, drain(c))).toBe('budget')
    expect(refused(ledger.order('abort').value, drain(a))).toBe('allowed')
    expect(refused(moving().value, grant(c, { unavailable: [{ node: b, zone: 'z', apps: ['app'] }] }))).toBe('allowed')
  })

  test('a failed replica move keeps the old placement and does not denylist the image', () => {
    const ledger = group().roll('v1', placedOn(a)).start('v1', placedOn(b)).step(b, 'rolledback')
    expect(ledger.app()).toMatchObject({ phase: 'rolled-back', assignment: [a], denied: [] })
  })

  test('undeploy clears the placement, and undo restores it', () => {
    const ledger = group().roll('v1', placedOn(a)).roll('app:undeployed')
    expect(ledger.app()).toMatchObject({ placement: null, assignment: null, undeployedFrom: { assignment: [a] } })
    expect(ledger.order('undo').app()).toMatchObject({
      placement: { replicas: 1 },
      assignment: [a],
      undeployedFrom: null,
    })
  })

  test('an undeployed app regains its placement when an older fleetctl deploys it again', () => {
    const ledger = group().roll('v1', placedOn(a)).roll('app:undeployed').roll('v1')
    expect(ledger.app()).toMatchObject({ placement: { replicas: 1 }, assignment: [a] })
  })

  test('rejects a request to move replicas if it is stale, names a drained host or names a host twice', () => {
    const ledger = group()
      .roll('v1', placedOn(a))
      .act(grant(c, { drain: true }))
    const move = { type: 'assign', app: 'app', placement: ledger.app().placement, from: [a], to: [b] } as const
    expect(refused(ledger.value, { ...move, placement: null })).toBe('stale')
    for (const to of [[c], [b, b]]) expect(refused(ledger.value, { ...move, to })).toBe('conflict')
    expect(ledger.act(move).app().assignment).toEqual([b])
    expect(refused(ledger.value, move)).toBe('stale')
  })

  test('a ledger recovery preserves the placement, budget and history', () => {
    const ledger = group()
      .roll('v1', placedOn(a, b))
      .start('v2', { roster: [a, b], maxUnavailable: 2 })
    const draft = draftRecovery(ledger.value, { voters: [a], lost: [c], members: [], planned: 0, now: NOW, chance: 1 })
    const first = recovered(recoverySchema.parse(JSON.parse(JSON.stringify(draft))))
    expect(decodeValue(encodeValue(first))).toStrictEqual(first)
    expect(appState(first, 'app')).toMatchObject({
      phase: 'idle',
      placement: ledger.app().placement,
      assignment: [a, b],
      budget: { hosts: 2 },
      target: { image: image('v1'), hold: { cause: 'recovered' } },
      history: [{ end: { phase: 'done' } }, { end: { phase: 'aborted' } }],
    })
    expect(findRecoveryDefect(draft, ledger.value, [])).toBeUndefined()
    expect(findRecoveryDefect({ ...draft, apps: undefined }, ledger.value, [])).toContain('placement')
  })
})

test('a ledger recovery keeps successful releases when it has to truncate the history', () => {
  const ledger = group()
  for (let app = 0; app < 15; app++) {
    const layer = `app-${app}`
    ledger.roll('v1', { layer }).roll('v2', { layer })
    for (let attempt = 0; attempt < 14; attempt++)
      ledger.start('v3', { layer }).act({ type: 'abort', reason: 'x'.repeat(200) })
  }
  const draft = draftRecovery(ledger.value, { voters: [a], lost: [c], members: [], planned: 0, now: NOW, chance: 1 })
  const { history } = appState(recovered(draft), 'app-0')
  expect(history.length).toBeLessThan(ledger.app('app-0').history.length)
  expect(history.slice(0, 2)).toMatchObject([{ version: 'v1' }, { version: 'v2' }])
})

describe('moving a replica to another host', () => {
  const moving = (rest = {}) =>
    group()
      .roll('v1', placedOn(a))
      .start('v1', { ...placedOn(b), ...rest })

  test.each([
    ['is skipped', () => moving().act({ type: 'skip', nodes: [b], generation: 2 })],
    ['is written off', () => moving().act({ type: 'write-off', node: b, reason: 'gone' })],
    ['fails within the limit', () => moving({ maxFailed: 2 }).step(b, 'rolledback')],
  ])('a replica stays on its old host if the new host %s', (_, ended) => {
    expect(ended().app()).toMatchObject({ phase: 'rolled-back', assignment: [a], reason: { code: 'no-host' } })
  })

  test('aborts a failed replica move if the image is irreversible', () => {
    expect(moving({ maxFailed: 2, reversible: false }).step(b, 'rolledback').app()).toMatchObject({
      phase: 'aborted',
      assignment: [a],
    })
  })
})

test('rejects a pending failover if the replica has since been pinned to its host', () => {
  const placement = placedOn(a).placement!
  const ledger = group()
    .roll('v1', placedOn(a))
    .roll('v2', { ...placedOn(a), placement: { ...placement, failover: null } })
  expect(ledger.attempt({ type: 'assign', app: 'app', placement, from: [a], to: [b] })).toMatchObject({
    refused: 'stale',
  })
})

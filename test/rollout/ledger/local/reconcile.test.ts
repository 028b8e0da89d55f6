import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { decode } from '../../../../protocol/index.ts'
import {
  type AppState,
  decodeValue,
  encodeLocal,
  hasBit,
  isOver,
  type LocalLedger,
  settled,
} from '../../../../rollout/index.ts'
import { caseCount } from '../../../sim/seeds.ts'
import { image, later, NOW, plan } from '../fixtures.ts'
import { group } from '../group.ts'
import { DEVICE, deviceAndGroup, VOTER } from './device.ts'

const LAYERS = ['app', 'base']
const perApp = () => deviceAndGroup(group('per-app').value)
const connected = (world: ReturnType<typeof deviceAndGroup>) => {
  world.receivePlans()
  world.connect()
}

const layer = fc.constantFrom(...LAYERS)
const events = fc.oneof(
  fc.record({ do: fc.constant('start'), layer, local: fc.boolean(), version: fc.constantFrom('v1', 'v2', 'v3') }),
  fc.record({ do: fc.constant('order'), layer, verb: fc.constantFrom('pause', 'resume', 'abort', 'undo') }),
  fc.record({ do: fc.constantFrom('restartOffline', 'offline') }),
  fc.record({ do: fc.constant('receivePlans') }),
  fc.record({ do: fc.constant('connect') }),
  fc.record({ do: fc.constant('import'), index: fc.nat(9) }),
  fc.record({ do: fc.constant('replace'), layer, isHealthy: fc.constantFrom(true, false, 'cut-off') }),
  fc.record({ do: fc.constant('pass'), ms: fc.nat(800) }),
)

test('a device never starts an older plan or reuses a permit token, and converges once connected', async () => {
  await fc.assert(
    fc.property(fc.array(events, { maxLength: 60, size: 'max' }), steps => {
      const world = deviceAndGroup()
      for (const step of steps) {
        const before = LAYERS.map(world.own)
        if (step.do === 'start') {
          const { hasOwnBudget, phase } = settled(world.app(step.layer))
          const isAccepted = world.start(step.local, step.version, step.layer)
          if (hasOwnBudget) expect(isAccepted, 'I11').toBe(isOver(phase))
        } else if (step.do === 'order') world.order(step.verb, step.layer)
        else if (step.do === 'offline') world.reconcile(false)
        else if (step.do === 'import') world.importPlan(step.index)
        else if (step.do === 'replace') world.replace(step.isHealthy, step.layer)
        else if (step.do === 'pass') world.pass(step.ms)
        else world[step.do]()
        for (const [at, after] of LAYERS.map(world.own).entries()) {
          expect(after.generation).toBeGreaterThanOrEqual(before[at]!.generation)
          expect(after.nextToken).toBeGreaterThanOrEqual(before[at]!.nextToken)
        }
      }
      connected(world)
      expectGrowing(world.device.tokens)
      for (const name of LAYERS) {
        expectGrowing(world.device.began.filter(body => body.layer === name).map(body => body.generation))
        expectAgreement(world.own(name), world.app(name))
      }
    }),
    { numRuns: caseCount(300) },
  )
})

const expectGrowing = (numbers: number[]) => expect(numbers).toEqual([...new Set(numbers)].sort((a, b) => a - b))

function expectAgreement(own: LocalLedger['value'], app: AppState): void {
  if (own.plan === null || own.plan !== app.plan) return
  if (app.phase === 'paused') expect(['paused', 'done', 'rolled-back', 'aborted']).toContain(own.phase)
  if (app.phase === 'rolled-back' || app.phase === 'reversing')
    expect(['reversing', 'rolled-back']).toContain(own.phase)
  if (app.phase === 'rolling') {
    // If an app's first image fails, the rollout pauses, because there is no earlier image to roll back to.
    expect(own.phase === 'paused').toBe(hasBit(own.failed, 0) && own.phase !== 'rolled-back')
    expect([hasBit(app.ok, 0), hasBit(app.failed, 0)]).toEqual([own.phase === 'done', hasBit(own.failed, 0)])
  }
}

test('a device that has missed several plans starts only the newest', () => {
  const world = deviceAndGroup()
  for (const version of ['v1', 'v2', 'v3']) world.start(true, version)
  expect(world.app()).toMatchObject({ generation: 3, phase: 'rolling', target: { image: image('v2') } })
  connected(world)
  expect(world.began()).toEqual([3])
  world.replace(true)
  world.connect()
  expect(world.own()).toMatchObject({ phase: 'done', targets: { app: image('v3') } })
  // The group's rollout is unfinished because the other roster host has not reported yet.
  expect(world.app()).toMatchObject({ phase: 'rolling' })
})

test("a device that can reach a quorum starts only plans that the group's ledger has accepted", () => {
  const world = deviceAndGroup()
  world.device.seen = [plan({ coordination: 'local', strategy: 'at-once', maxUnavailable: 1, roster: [DEVICE] })]
  world.connect()
  expect(world.began()).toEqual([])
  expect(world.reconcile(false)).toBe(true)
  expect(world.began()).toEqual([1])
})

test("the group's ledger does not grant permits for a locally coordinated plan", () => {
  const world = deviceAndGroup()
  world.start(true, 'v1')
  expect(world.act({ type: 'grant', node: VOTER, zone: 'z', unavailable: [], now: NOW })).toBe(false)
})

test('a device that reconnects runs the rollouts it missed for two apps independently', () => {
  const world = deviceAndGroup()
  world.start(true, 'v1')
  world.start(true, 'v2')
  world.start(true, 'system', 'base')
  connected(world)
  expect(world.began()).toEqual([2, 3])
  world.replace(true, 'base')
  expect(world.own('base')).toMatchObject({ phase: 'done', targets: { base: image('system') } })
  world.replace(true)
  expect(world.own()).toMatchObject({ phase: 'done', targets: { app: image('v2') } })
})

test("a device starts a plan that was paused and resumed, even after starting another app's newer plan", () => {
  const world = perApp()
  world.start(true, 'v1')
  world.order('pause')
  world.start(true, 'system', 'base')
  connected(world)
  world.order('resume')
  world.connect()
  expect(world.began()).toEqual([2, 1])
})

test("switching one app to group coordination leaves a device's other apps under local coordination", () => {
  const world = deviceAndGroup()
  for (const name of LAYERS) world.start(true, 'v1', name)
  connected(world)
  expect(world.followed()).toEqual(LAYERS)
  world.start(false, 'v2', 'app', { roster: [VOTER] })
  connected(world)
  expect(world.followed()).toEqual(['base'])
  world.restartOffline()
  expect(world.followed()).toEqual(['base'])
})

test.each(['abort', 'undo'] as const)('a device that restarts offline remembers the %s of a plan', verb => {
  const world = deviceAndGroup()
  for (const version of ['v1', 'v2']) world.start(true, version)
  expect(world.order(verb)).toBe(true)
  connected(world)
  world.restartOffline()
  expect(world.began()).not.toContain(2)
})

test('a device that missed two releases starts the first if the second was rolled back', () => {
  const world = deviceAndGroup()
  for (const version of ['v1', 'v2']) world.start(true, version)
  world.order('undo')
  connected(world)
  expect(world.began()).toEqual([1])
})

test('a device keeps following a plan imported offline when other apps get new plans', () => {
  const world = deviceAndGroup()
  world.start(true, 'v1')
  const changes = { generation: 2, image: image('v2'), previous: image('v1'), roster: [DEVICE] }
  world.device.seen = [plan({ coordination: 'local', strategy: 'at-once', maxUnavailable: 1, ...changes })]
  world.reconcile(false)
  world.replace(true)
  for (const version of ['b1', 'b2']) world.start(true, version, 'base')
  world.connect()
  expect(world.followed()).toEqual(['app'])
})

test("a layer with no plan shares another layer's on-device ledger, but only while the device is offline", () => {
  const world = deviceAndGroup()
  world.start(true, 'v1', 'base')
  world.start(false, 'v1')
  connected(world)
  const layers = ['base', 'app', 'unplanned']
  expect(layers.map(world.keyOf)).toEqual(['base', undefined, undefined])
  world.restartOffline()
  expect(layers.map(world.keyOf)).toEqual(['base', undefined, 'base'])
})

test('saves the denied images and permit counter of all apps where an older fleetd can read them', () => {
  const world = deviceAndGroup()
  for (const name of LAYERS) world.start(true, name, name)
  connected(world)
  world.replace(true, 'base')
  world.replace(false)
  const [first] = decode(encodeLocal(world.device.state), 1e6)
  expect(decodeValue(first)).toMatchObject({ denied: [image('app')], nextToken: world.device.tokens.at(-1) + 1 })
})

const OTHERS_ONLY = { roster: [VOTER], maxUnavailable: 1 }

test.each([
  ['selects it', true, [], [1]],
  ['selects other hosts', true, [['hull', 'steel']], []],
  ['has no selector', true, undefined, []],
  ['selects it, but it is not intermittent', false, [], []],
])(
  'a host outside the roster starts a local plan only if intermittent and selected (the plan %s)',
  (_, isIntermittent, select, began) => {
    const world = perApp()
    world.device.isIntermittent = isIntermittent
    world.start(true, 'v1', 'app', { ...OTHERS_ONLY, ...(select && { select }) })
    connected(world)
    expect(world.began()).toEqual(began)
  },
)

test("a device that is left out of the next plan switches from its local ledger back to the group's", () => {
  const world = perApp()
  world.start(true, 'v1')
  world.start(true, 'v2', 'app', OTHERS_ONLY)
  connected(world)
  expect(world.followed()).toEqual(['app'])
  world.replace(true)
  world.connect()
  expect(world.followed()).toEqual([])
  world.restartOffline()
  expect(world.followed()).toEqual([])
  world.start(true, 'v3')
  connected(world)
  expect([world.began(), world.followed()]).toEqual([[1, 3], ['app']])
})

test('undo rolls back a device locally even if the plan does not list that device', () => {
  const world = perApp()
  for (const version of ['v1', 'v2']) world.start(true, version, 'app', { ...OTHERS_ONLY, select: [] })
  connected(world)
  world.replace(true)
  world.order('undo')
  world.connect()
  expect([world.own().phase, world.followed()]).toEqual(['reversing', ['app']])
  world.replace(true)
  expect(world.followed()).toEqual([])
})

test.each([
  ['rolled-back', ['v1', 'v2']],
  ['paused', ['v2']],
])("after an update fails offline, the device's rollout stays %s until the device reconnects", (phase, versions) => {
  const world = perApp()
  for (const version of versions) world.start(true, version, 'app', { maxFailed: 1 })
  connected(world)
  world.replace('cut-off')
  world.restartOffline()
  expect(world.own()).toMatchObject({ phase, denied: [] })
  world.connect()
  expect([world.own().phase, world.app().phase, world.app().denied]).toEqual(['rolling', 'rolling', []])
  world.replace(false)
  world.connect()
  expect(world.app().denied).toEqual([image('v2')])
})

test('an offline device that turns unhealthy just after an update rolls back, and retries once online', () => {
  const world = perApp()
  for (const version of ['v1', 'v2']) world.start(true, version, 'app', { analysis: 60_000 })
  connected(world)
  world.replace(true)
  expect(world.failWhileCutOff()).toBe(true)
  world.replace(true)
  expect(world.own()).toMatchObject({ phase: 'rolled-back', denied: [] })
  world.connect()
  expect(world.own().phase).toBe('rolling')
})

test.each(['undo', 'expiry'])("a device does not retry an update that failed offline after the plan's %s", end => {
  const world = perApp()
  for (const version of ['v1', 'v2']) world.start(true, version)
  connected(world)
  world.replace('cut-off')
  if (end === 'undo') world.order('undo')
  else world.pass(2_000)
  world.connect()
  expect(world.own().phase).toBe('rolled-back')
})

test.each([
  [1, 0, 'rolling'],
  [2, 9, 'rolled-back'],
  [2, 10, 'rolling'],
  [3, 39, 'rolled-back'],
  [20, 24 * 60, 'rolling'],
])('retry backoff survives a restart (%i retries, %i minutes later: %s)', (count, minutes, phase) => {
  const world = perApp()
  for (const version of ['v1', 'v2']) world.start(true, version, 'app', { notAfter: later(30 * 86_400_000) })
  connected(world)
  world.replace('cut-off')
  for (let retry = 0; retry < count; retry++) {
    world.pass(86_400_000)
    world.connect()
    world.replace('cut-off')
  }
  world.restartOffline()
  world.pass(minutes * 60_000)
  world.connect()
  expect(world.own().phase).toBe(phase)
})

test("a device returns to the group's ledger after an undo is aborted and the next rollout is undone", () => {
  const world = perApp()
  for (const version of ['v1', 'v2']) world.start(true, version, 'app', { select: [] })
  connected(world)
  world.replace(true)
  world.connect()
  for (const order of ['undo', 'abort']) expect(world.order(order)).toBe(true)
  world.start(true, 'v3')
  expect(world.order('undo')).toBe(true)
  connected(world)
  expect(world.followed()).toEqual([])
})

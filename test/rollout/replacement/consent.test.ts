import { expect, test } from 'vitest'
import { type Digest, millis, seededRandom } from '../../../protocol/index.ts'
import {
  AGENT,
  type Consent,
  createReplacement,
  IN_PLACE,
  type ReplacementStrategy,
  SURGE,
} from '../../../rollout/index.ts'
import { FORMAT } from '../ledger/formats.ts'
import { createWorld, image, planFor, type World } from './world.ts'

// Hosts in a protected group are replaced only with an operator's consent.

const [v1, v2, v3] = [image('v1'), image('v2'), image('v3')] as const
const ask = 'fleetctl node consent n0'
const none: Consent = { until: millis(0), plan: null, ask }
const until = (world: World, seconds: number): Consent => ({ ...none, until: millis(world.now + seconds * 1_000) })

function guarded(initial: Digest | null = v1): World {
  const world = createWorld(3, 1, {
    healthy: () => true,
    faults: { noQuorum: 0, crash: 0, flipFails: 0 },
    initial,
  })
  for (const host of world.hosts) world.consent(host, none)
  return world
}

function restart(world: World, strategy: ReplacementStrategy): void {
  for (const host of world.hosts) {
    const { node, current } = host
    host.machine = createReplacement({ node, layer: 'app', current, intent: null, random: seededRandom(1), strategy })
    world.consent(host, none)
  }
}
const ran = (world: World) => world.hosts.map(({ current }) => current)

test('a protected host waits for operator consent, and names the command that gives it', () => {
  const world = guarded()
  world.submit(planFor(world, { image: v2 }))
  expect(world.run(() => world.value.permits.length > 0, 120)).toBe(false)
  expect(world.hosts[0]!.machine.view().waitingFor).toBe(
    "the host's group is protected: waiting for an operator's consent (fleetctl node consent n0)",
  )
  world.consent(world.hosts[1]!, until(world, 600))
  expect(world.run(() => world.hosts[1]!.current === v2 && world.value.permits.length === 0, 120)).toBe(true)
  expect(world.run(() => world.value.permits.length > 0, 120)).toBe(false)
  expect(ran(world)).toEqual([v1, v2, v1])
  for (const host of world.hosts) world.consent(host, until(world, 600))
  expect(world.run(() => world.rollout.phase === 'done', 300)).toBe(true)
})

test.runIf(FORMAT === 'per-app')("a host with no image needs an operator's consent before it runs preDeploy", () => {
  const world = guarded()
  const [host] = world.hosts as [World['hosts'][number]]
  host.current = null
  world.submit(planFor(world, { image: v2, preDeploy: true }))
  expect(world.run(() => host.machine.view().awaitsPreDeploy !== undefined, 120)).toBe(false)
  world.consent(host, until(world, 600))
  expect(world.run(() => host.machine.view().awaitsPreDeploy !== undefined, 120)).toBe(true)
})

test("a host's consent to an update is valid only for the named plan, and only until it expires", () => {
  const world = guarded()
  const first = planFor(world, { image: v2 })
  for (const host of world.hosts) world.consent(host, { ...until(world, 3_600), plan: first.id })
  world.submit(first)
  expect(world.run(() => world.rollout.phase === 'done', 300)).toBe(true)
  world.submit(planFor(world, { image: v3 }))
  expect(world.run(() => world.value.permits.length > 0, 120)).toBe(false)
  for (const host of world.hosts) world.consent(host, until(world, -1))
  expect(world.run(() => world.value.permits.length > 0, 120)).toBe(false)
  expect(ran(world)).toEqual([v2, v2, v2])
})

test('cancels an update if the operator withdraws consent during the drain; a rollback needs no consent', () => {
  const world = guarded()
  const [host] = world.hosts as [World['hosts'][number]]
  world.submit(planFor(world, { image: v2 }))
  world.consent(host, until(world, 600))
  expect(world.run(() => host.machine.view().stage === 'draining', 60)).toBe(true)
  world.consent(host, none)
  expect(world.run(() => world.value.permits.length === 0, 60)).toBe(true)
  expect(ran(world)).toEqual([v1, v1, v1])
  for (const each of world.hosts) world.consent(each, until(world, 600))
  expect(world.run(() => world.rollout.phase === 'done', 300)).toBe(true)
  for (const each of world.hosts) world.consent(each, none)
  world.act({ type: 'undo', reason: '', now: world.now })
  expect(world.run(() => world.rollout.phase === 'rolled-back', 300)).toBe(true)
  expect(ran(world)).toEqual([v1, v1, v1])
})

test('a reinstall needs operator consent if drift caused it, but not if an operator ordered it', () => {
  const world = guarded()
  for (const host of world.hosts) world.consent(host, until(world, 600))
  world.submit(planFor(world, { image: v2 }))
  expect(world.run(() => world.rollout.phase === 'done' && world.value.permits.length === 0, 300)).toBe(true)
  for (const host of world.hosts) world.consent(host, none)
  world.reinstall(world.hosts[0]!, { reason: 'drift', due: true, ordered: false })
  world.reinstall(world.hosts[1]!, { reason: 'manual', due: true, ordered: true })
  expect(world.run(() => world.hosts[1]!.reinstall === null, 120)).toBe(true)
  expect(world.run(() => world.hosts[0]!.reinstall === null, 120)).toBe(false)
})

test('a host installs an app for the first time without consent, while hosts that already run it wait', () => {
  const world = guarded()
  world.hosts[0]!.current = null
  restart(world, IN_PLACE)
  world.submit(planFor(world, { image: v2 }))
  world.run(() => false, 120)
  expect(ran(world)).toEqual([v2, v1, v1])
  expect(world.hosts.map(({ drains }) => drains)).toEqual([1, 0, 0])
})

test('a first deploy to a protected group finishes without consent', () => {
  const world = guarded(null)
  world.submit(planFor(world, { image: v2 }))
  expect(world.run(() => world.rollout.phase === 'done', 300)).toBe(true)
  expect(ran(world)).toEqual([v2, v2, v2])
})

test.each([
  ['a new host', SURGE],
  ['fleetd', AGENT],
])('a disruptive first install needs operator consent: %s', (_, strategy) => {
  const world = guarded(null)
  restart(world, strategy)
  world.submit(planFor(world, { image: v2 }))
  expect(world.run(() => world.value.permits.length > 0, 120)).toBe(false)
  world.consent(world.hosts[0]!, until(world, 600))
  expect(world.run(() => world.hosts[0]!.flips > 0, 120)).toBe(true)
})

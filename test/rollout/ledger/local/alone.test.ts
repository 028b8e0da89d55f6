import { expect, test } from 'vitest'
import { millis } from '../../../../protocol/index.ts'
import { createWorld, image, planFor } from '../../replacement/world.ts'
import { invariants } from '../invariants.ts'

// Runs the replacement machine on a local ledger, with disk errors, daemon crashes and failed flips.

const V1 = image('v1')
const V2 = image('v2')
const BAD = image('bad')
const CALM = { noQuorum: 0, crash: 0, flipFails: 0 }
const ROUGH = { noQuorum: 0.2, crash: 0.05, flipFails: 0.2 }
const LOCAL = { coordination: 'local', strategy: 'at-once', maxUnavailable: 1 } as const

const alone = (seed: number) =>
  createWorld(1, seed, { healthy: one => one !== BAD, faults: CALM, initial: V1, alone: true })

test('a standalone host finishes each rollout on its own despite faults, and returns to service', () => {
  for (let seed = 1; seed <= 60; seed++) {
    const world = alone(seed)
    const [host] = world.hosts
    for (const [wanted, end] of [
      [V2, 'done'],
      [BAD, 'rolled-back'],
      [V1, 'done'],
    ] as const) {
      world.submit(planFor(world, { ...LOCAL, image: wanted }))
      world.setFaults(ROUGH)
      world.run(() => false, 20)
      world.setFaults(CALM)
      expect(
        world.run(() => world.rollout.phase === end && host!.up, 300),
        `seed ${seed}: ${wanted === BAD ? 'bad' : 'good'} ends ${world.rollout.phase}: ${world.rollout.reason}`,
      ).toBe(true)
      expect(host!.current).toBe(wanted === BAD ? V2 : wanted)
    }
    expect([world.violations, invariants(world.value), world.maxDisrupted]).toEqual([[], [], 1])
    expect(world.value.denied).toEqual([BAD])
  }
})

test('a newer local plan supersedes the active plan', () => {
  for (let seed = 1; seed <= 40; seed++) {
    const world = alone(seed)
    world.submit(planFor(world, { ...LOCAL, image: V2 }))
    world.run(() => false, (seed % 20) / 4)
    world.submit(planFor(world, { ...LOCAL, image: image('v3') }))
    expect(
      world.run(() => world.rollout.phase === 'done', 100),
      `seed ${seed}`,
    ).toBe(true)
    expect([world.hosts[0]!.current, world.violations]).toEqual([image('v3'), []])
  }
})

test('waits for the maintenance window, and does not act on an expired plan', () => {
  const world = alone(1)
  const [host] = world.hosts
  // The simulation starts at 22:13 UTC.
  const at = (cron: string) => [{ cron, duration: 300_000, zone: 'UTC' }]
  world.submit(planFor(world, { ...LOCAL, image: V2, windows: at('30 22 * * *') }))
  expect(world.run(() => host!.flips > 0, 3_600)).toBe(true)
  expect(new Date(world.now).toISOString()).toMatch(/T22:3[0-4]/)
  expect(world.run(() => world.rollout.phase === 'done', 100)).toBe(true)

  const notAfter = millis(world.now + 60_000)
  world.submit(planFor(world, { ...LOCAL, image: V1, windows: at('0 23 * * *'), notAfter }))
  expect(world.run(() => host!.flips > 1, 7_200)).toBe(false)
})

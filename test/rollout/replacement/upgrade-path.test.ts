import { describe, expect, it } from 'vitest'
import type { Digest } from '../../../protocol/index.ts'
import { nextOnUpgradePath } from '../../../rollout/index.ts'
import { caseCount } from '../../sim/seeds.ts'
import { createWorld, image, planFor, type World } from './world.ts'

const [v1, v2, v3, v4, v5] = ['v1', 'v2', 'v3', 'v4', 'v5'].map(image) as [Digest, Digest, Digest, Digest, Digest]
const past = (image: Digest, barrier = false) => ({ image, version: `shop:${image.slice(0, 4)}`, barrier })
/** v2 and v4 may not be skipped. */
const lineage = [past(v1), past(v2, true), past(v3), past(v4, true)]
const calm = { noQuorum: 0, crash: 0, flipFails: 0 }

describe('upgrade paths with barriers (required intermediate images)', () => {
  const way = (from: Digest | null, to: Digest): Digest =>
    nextOnUpgradePath({ image: to, version: 'x', lineage }, from).image
  it.each([
    ['picks the first barrier after the current image', v1, v5, v2],
    ['picks the next barrier when on a barrier', v2, v5, v4],
    ['picks the next barrier when between barriers', v3, v5, v4],
    ['picks the target when no barrier remains', v4, v5, v5],
    ['starts at the first barrier from an unknown image', image('other'), v5, v2],
    ['skips all barriers for an empty slot', null, v5, v5],
    ['stays on a target that is not in the lineage', v5, v5, v5],
    ['ignores barriers after the target', v1, v3, v2],
    ['skips barriers on a downgrade', v4, v1, v1],
    ['downgrades directly to a barrier', v4, v2, v2],
  ])('%s', (_, from, to, expected) => {
    expect(way(from, to)).toBe(expected)
  })
})

describe('nodes several versions behind', () => {
  const behind = (faults = calm, seed = 5): World => {
    const world = createWorld(6, seed, { healthy: () => true, faults, initial: v1 })
    world.submit(planFor(world, { image: v5, lineage }))
    return world
  }

  it('installs each required intermediate image under its own permit', () => {
    const world = behind()
    expect(world.run(() => world.rollout.phase === 'done', 600)).toBe(true)
    expect(world.hosts.map(({ ran }) => ran)).toEqual(Array(6).fill([v2, v4, v5]))
    expect(world.violations).toEqual([])
    // Each of the six nodes took one permit for each of the three images.
    expect(world.value.nextToken).toBe(1 + 6 * 3)
  })

  it('the status names the required intermediate image and the final target', () => {
    const world = behind()
    world.act({ type: 'pause', reason: 'lunch', now: world.now })
    const waiting = (): string => world.hosts[3]!.machine.view().waitingFor
    expect(world.run(() => waiting().includes('lunch'), 60)).toBe(true)
    expect(waiting()).toMatch(/^the rollout is paused: lunch; shop:\S+ must be installed before shop:x/)
  })

  it('every host reaches the target image within the disruption budget despite daemon crashes', () => {
    for (let seed = 1; seed <= caseCount(30); seed++) {
      const world = behind({ noQuorum: 0.2, crash: 0.05, flipFails: 0.1 }, seed)
      expect(world.run(() => world.rollout.phase === 'done', 3_000)).toBe(true)
      expect(world.violations).toEqual([])
      for (const { current, ran } of world.hosts) {
        expect(current).toBe(v5)
        expect(ran.filter((image, at) => image !== ran[at - 1])).toEqual([v2, v4, v5])
      }
    }
  })

  it('rolls back to the original image if an intermediate image fails', () => {
    const world = createWorld(4, 9, { healthy: image => image !== v2, faults: calm, initial: v1 })
    world.submit(planFor(world, { image: v5, lineage, maxFailed: 1, deadline: 5_000 }))
    expect(world.run(() => world.rollout.phase === 'rolled-back', 120)).toBe(true)
    expect(world.run(() => world.value.permits.length === 0, 120)).toBe(true)
    expect(world.hosts.every(({ current }) => current === v1)).toBe(true)
  })
})

describe('an image that depends on another layer', () => {
  const conditions = () => ({ requires: { base: v2 }, reversible: true })

  it('a host takes no permit until the other layer runs the required image', () => {
    const world = createWorld(3, 4, { healthy: () => true, faults: calm, initial: v1, conditions })
    for (const host of world.hosts) world.beside(host, 'base', v1)
    world.submit(planFor(world, { image: v3 }))
    const waits = () => world.hosts.every(host => host.machine.view().waitingFor.startsWith('waiting for layer base'))
    expect(world.run(waits, 60)).toBe(true)
    expect(world.hosts[0]!.machine.view().waitingFor).toMatch(
      /to run [0-9a-f]{12}, which the new image requires; it runs/,
    )
    expect(world.value.nextToken).toBe(1)
    for (const host of world.hosts) world.beside(host, 'base', v2)
    expect(world.run(() => world.rollout.phase === 'done', 120)).toBe(true)
  })

  it('reports that the host lacks a layer that the image depends on', () => {
    const world = createWorld(1, 4, { healthy: () => true, faults: calm, initial: v1, conditions })
    world.submit(planFor(world, { image: v3, maxUnavailable: 1 }))
    const says = () => /this host has no such layer/.test(world.hosts[0]!.machine.view().waitingFor)
    expect(world.run(says, 60)).toBe(true)
  })
})

describe('an irreversible image', () => {
  const conditions = () => ({ requires: {}, reversible: false })

  it('a failure pauses the rollout without reverting the host', () => {
    const world = createWorld(4, 6, {
      healthy: (image, host) => image === v1 || host !== 2,
      faults: calm,
      initial: v1,
      conditions,
    })
    world.submit(planFor(world, { image: v2, reversible: false, maxFailed: 1, maxUnavailable: 1, deadline: 5_000 }))
    expect(world.run(() => world.rollout.phase === 'paused', 240)).toBe(true)
    expect(world.rollout.reason).toMatch(/failed: not healthy within 5 s.*shop:x is marked irreversible/)
    expect(world.hosts[2]!.current).toBe(v2)
    expect(world.act({ type: 'undo', reason: '', now: world.now })).toMatchObject({ refused: 'denied' })
    expect(world.run(() => world.value.permits.length === 0, 60)).toBe(true)
    expect(world.hosts.flatMap(({ ran }) => ran).every(image => image === v2)).toBe(true)
  })
})

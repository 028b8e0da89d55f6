import * as fc from 'fast-check'
import { describe, expect, it } from 'vitest'
import type { Plan } from '../../../protocol/index.ts'
import { type Cloud, createCloud } from './surge-world.ts'
import { image, planFor } from './world.ts'

// Surge replaces whole hosts: an old host is terminated only after its successor is healthy.

const v1 = image('v1')
const v2 = image('v2')
const HOSTS = 4

const planned = (cloud: Cloud, to: typeof v1, K: number, more: Partial<Plan> = {}) =>
  planFor({ ...cloud, hosts: cloud.instances.filter(({ exists }) => exists) } as never, {
    image: to,
    layer: 'host',
    strategy: 'surge',
    maxUnavailable: K,
    maxFailed: 1,
    ...more,
    previous: cloud.rollout.targets.host ?? null,
  })
const images = (cloud: Cloud): string[] => cloud.instances.filter(({ exists }) => exists).map(one => one.image)
/** Returns a check that the rollout is in `phase`, with no replacement in progress and no surplus instance. */
const settled = (cloud: Cloud, phase: string) => (): boolean =>
  cloud.rollout.phase === phase &&
  cloud.value.permits.length === 0 &&
  cloud.instances.filter(({ exists }) => exists).length === HOSTS &&
  cloud.instances.every(({ exists, intent }) => !exists || intent === null)

describe('surge replacement', () => {
  it('keeps full capacity, limits extra instances to the budget and leaks no instance', () => {
    const cloud = createCloud(HOSTS, 1, v1, () => true)
    cloud.submit(planned(cloud, v2, 2))
    expect(cloud.run(settled(cloud, 'done'), 900)).toBe(true)
    expect(images(cloud)).toEqual(Array(HOSTS).fill(v2))
    expect(cloud.fewest).toBe(HOSTS)
    expect(cloud.violations).toEqual([])
  })

  it('keeps the old hosts and denylists the image if a new instance is unhealthy', () => {
    const cloud = createCloud(HOSTS, 2, v1, image => image !== v2)
    const old = [...cloud.instances]
    cloud.submit(planned(cloud, v2, 1))
    expect(cloud.run(settled(cloud, 'rolled-back'), 900)).toBe(true)
    expect(old.every(({ exists, drained, life }) => exists && !drained && life === 0)).toBe(true)
    expect(cloud.instances).toHaveLength(HOSTS + 1)
    expect(cloud.value.denied).toContain(v2)
    expect(cloud.fewest).toBe(HOSTS)
  })

  it('undo replaces the new instances with instances of the previous image', () => {
    const cloud = createCloud(HOSTS, 3, v1, () => true)
    cloud.submit(planned(cloud, v2, 1))
    expect(cloud.run(settled(cloud, 'done'), 900)).toBe(true)
    cloud.act({ type: 'undo', reason: 'because', now: cloud.now })
    expect(cloud.run(settled(cloud, 'rolled-back'), 900)).toBe(true)
    expect(images(cloud)).toEqual(Array(HOSTS).fill(v1))
    expect(cloud.fewest).toBe(HOSTS)
    expect(cloud.violations).toEqual([])
  })

  it('launches a new instance for each required intermediate image', () => {
    const cloud = createCloud(HOSTS, 4, v1, () => true)
    const [barrier, last] = [image('barrier'), image('last')]
    const lineage = [v1, barrier].map(past => ({ image: past, version: 'web:x', barrier: past === barrier }))
    cloud.submit(planned(cloud, last, 2, { lineage }))
    expect(cloud.run(settled(cloud, 'done'), 900)).toBe(true)
    expect(images(cloud)).toEqual(Array(HOSTS).fill(last))
    expect(cloud.instances.filter(one => one.image === barrier)).toHaveLength(HOSTS)
    expect(cloud.fewest).toBe(HOSTS)
  })

  it('never leaks an instance or terminates one early when daemons crash', async () => {
    await fc.assert(
      fc.property(
        fc.integer({ min: 1, max: 2 ** 30 }),
        fc.integer({ min: 1, max: 3 }),
        fc.boolean(),
        (seed, K, good) => {
          const cloud = createCloud(HOSTS, seed, v1, image => good || image !== v2)
          cloud.submit(planned(cloud, v2, K))
          cloud.crash = 0.05
          cloud.run(() => false, 120)
          cloud.crash = 0
          expect(cloud.run(settled(cloud, good ? 'done' : 'rolled-back'), 3_600)).toBe(true)
          expect(images(cloud)).toEqual(Array(HOSTS).fill(good ? v2 : v1))
          expect(cloud.violations).toEqual([])
          expect(cloud.most).toBeLessThanOrEqual(2 * HOSTS)
        },
      ),
      { numRuns: 60 },
    )
  }, 120_000)

  it('the test harness detects a host that is terminated before its replacement is healthy', () => {
    const cloud = createCloud(HOSTS, 5, v1, () => true, true)
    cloud.submit(planned(cloud, v2, 1, { minHealthy: 0 }))
    cloud.run(() => cloud.rollout.phase === 'done', 300)
    expect(cloud.fewest).toBeLessThan(HOSTS)
    expect(cloud.violations).toContain('a host is ended before the new one is healthy')
  })
})

import { describe, expect, test } from 'vitest'
import { image } from '../rollout/replacement/world.ts'
import { seedCount } from './seeds.ts'
import { type Behaviour, PLANTED_FAULTS, type Rules, World } from './start-first/world.ts'

const [v1, v2] = [image('v1'), image('v2')]
const BEHAVIOURS: readonly Behaviour[] = ['good', 'never-healthy', 'relapses', 'flaps']

/** Rolls v2 out under two minutes of faults, during which one rollout in five is undone. */
function simulate(seed: number, rules?: Rules) {
  const behaviour = BEHAVIOURS[seed % BEHAVIOURS.length]!
  const world = new World(seed, v1, each => (each === v2 ? behaviour : 'good'), rules)
  const originals = world.hosts.map(({ current }) => current)
  const isUndone = seed % 5 === 0
  world.submit({ image: v2, maxUnavailable: 1 + world.random.int(2) })
  world.faultRate = world.random.int(3) * 0.03
  if (isUndone) world.after(world.random.int(30_000), () => world.act({ type: 'undo', reason: '', now: world.now }))
  world.run(() => false, 120)
  world.faultRate = 0
  world.run(() => false, 300)
  return { world, behaviour, isUndone, originals }
}

const seeds = (count: number): number[] => Array.from({ length: count }, (_, index) => index + 1)

describe('updates that start first', () => {
  test('keep N2 while daemons are killed, and end with one instance on each host', () => {
    for (const seed of seeds(seedCount(3_000))) {
      const { world, behaviour, isUndone, originals } = simulate(seed)
      const about = `seed ${seed}`
      expect([...world.violations], about).toEqual([])
      expect(world.value.permits, about).toEqual([])
      expect(
        world.hosts.flatMap(({ overlap, intent }) => overlap ?? intent ?? []),
        about,
      ).toEqual([])
      const isKept = behaviour === 'good' && !isUndone
      expect(world.rollout.phase, about).toBe(isKept ? 'done' : 'rolled-back')
      expect(
        world.hosts.map(({ current }) => current.image),
        about,
      ).toEqual(Array(3).fill(isKept ? v2 : v1))
      if (behaviour === 'never-healthy')
        expect(
          world.hosts.map(({ current }) => current),
          about,
        ).toEqual(originals)
    }
  })

  test.each(Object.entries(PLANTED_FAULTS))('the checker catches the planted fault %s', (_, rules) => {
    const isCaught = (seed: number) => [...simulate(seed, rules).world.violations].some(text => text.startsWith('N2'))
    expect(seeds(200).some(isCaught)).toBe(true)
  })
})

import { expect, test } from 'vitest'
import { type Fault, PLANTED_FAULTS, World } from './ownership/world.ts'
import { seedCount } from './seeds.ts'

const seeds = (count: number): number[] => Array.from({ length: count }, (_, index) => index + 1)

function simulate(seed: number, isExclusive: boolean, fault?: Fault): World {
  const world = new World(seed, isExclusive, fault)
  world.run(240)
  world.faultRate = 0
  world.run(90)
  return world
}

test.each([
  ['an exclusive app keeps D2 and D3', true],
  ['an app without a lease keeps D3', false],
])('under faults %s, and afterwards runs on one host', (_, isExclusive) => {
  const total = { moves: 0, failovers: 0, cancelled: 0 }
  for (const seed of seeds(seedCount(400))) {
    const { violations, hosts, counts } = simulate(seed, isExclusive)
    expect([...violations], `seed ${seed}`).toEqual([])
    expect(hosts.filter(({ isRunning }) => isRunning).length, `seed ${seed}`).toBe(1)
    for (const key of ['moves', 'failovers', 'cancelled'] as const) total[key] += counts[key]
  }
  expect([total.moves > 0, total.cancelled > 0, total.failovers > 0]).toEqual([true, true, isExclusive])
})

test.each(Object.entries(PLANTED_FAULTS))('the checker catches the planted fault %s', (fault, invariant) => {
  const isCaught = (seed: number) =>
    [...simulate(seed, invariant === 'D2', fault as Fault).violations].some(text => text.startsWith(invariant))
  expect(seeds(200).some(isCaught)).toBe(true)
})

import { expect, test } from 'vitest'
import { simulate } from '../../bench/rollout/simulated.ts'
import { SWEEP } from './seeds.ts'

/** The highest number of permit requests by any host. */
const mostQuestions = (count: number, budget: number): number =>
  simulate({ count, budget, minHealthy: 30_000 }, 1.2).find(({ what }) => what.endsWith('per host, maximum'))!.value

test.runIf(SWEEP)('each of 100 hosts sends at most three permit requests, with a small or large budget', () => {
  expect(mostQuestions(100, 5)).toBeLessThanOrEqual(3)
  expect(mostQuestions(100, 100)).toBeLessThanOrEqual(3)
})

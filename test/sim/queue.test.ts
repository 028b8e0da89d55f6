import { expect, test } from 'vitest'
import { simulate } from '../../bench/rollout/simulated.ts'

/** How often the host asked that asked most. */
const mostQuestions = (count: number, budget: number): number =>
  simulate({ count, budget, minHealthy: 30_000 }, 1.2).find(({ what }) => what.endsWith('per host, maximum'))!.value

test('of a hundred hosts that want a permit none asks again and again, whether few may go at once or all', () => {
  expect(mostQuestions(100, 5)).toBeLessThanOrEqual(3)
  expect(mostQuestions(100, 100)).toBeLessThanOrEqual(3)
})

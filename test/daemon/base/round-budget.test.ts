import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import * as largeFleet from '../../../daemon/base/large-fleet.ts'
import { whenNotBusy, yieldIfBusy } from '../../../daemon/base/round-budget.ts'

const fleet = { isLarge: true }
let clockMs = 0
beforeEach(() => {
  fleet.isLarge = true
  vi.spyOn(largeFleet, 'isTunedForLargeFleet').mockImplementation(() => fleet.isLarge)
  vi.spyOn(performance, 'now').mockImplementation(() => clockMs)
})
afterEach(async () => {
  await new Promise(resolve => setTimeout(resolve))
  vi.restoreAllMocks()
})

/** Schedules one step per duration, and returns the step indexes grouped by the event loop iteration that ran them. */
async function roundsOf(durationsMs: number[]) {
  const rounds: number[][] = [[]]
  for (const [step, ms] of durationsMs.entries())
    whenNotBusy(() => {
      clockMs += ms
      rounds.at(-1)!.push(step)
    })
  while (rounds.flat().length < durationsMs.length) {
    rounds.push([])
    await new Promise(setImmediate)
  }
  return rounds.filter(steps => steps.length > 0)
}

test('in a large fleet, yields to the event loop after a long step but not after short ones', async () => {
  expect(await roundsOf([20, 20, 1, 1, 20, 1])).toEqual([[0], [1], [2, 3, 4], [5]])
})

test('in a small fleet, does not yield to the event loop even after long steps', async () => {
  fleet.isLarge = false
  expect(await roundsOf([20, 20, 20])).toEqual([[0, 1, 2]])
})

test('two busy tasks that call yieldIfBusy take turns, so that neither starves', async () => {
  const steps: string[] = []
  const task = async (name: string) => {
    for (let step = 0; step < 3; step++) {
      await yieldIfBusy()
      clockMs += 20
      steps.push(name)
    }
  }
  await Promise.all([task('a'), task('b')])
  expect(steps.join('')).toBe('ababab')
})

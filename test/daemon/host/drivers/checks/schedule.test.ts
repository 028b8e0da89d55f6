import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import type { Check } from '../../../../../daemon/host/drivers/checks/health.ts'
import { afterProbe, UNPROBED } from '../../../../../daemon/host/drivers/checks/schedule.ts'

const CHECK: Check = { name: 'http', interval: 10_000, timeout: 1_000, failures: 3, successes: 1 }

interface Outcome {
  readonly probes: number[]
  /** The times, in ms, at which the check first reached the passing and the failing state. */
  readonly reached: { passing?: number; failing?: number }
}

function simulate(check: Check, works: (at: number) => boolean, probeMs = 0): Outcome {
  const outcome: Outcome = { probes: [], reached: {} }
  for (let schedule = UNPROBED; schedule.nextAt <= 8 * (check.interval + probeMs);) {
    const [beganAt, endedAt] = [schedule.nextAt, schedule.nextAt + probeMs]
    outcome.probes.push(beganAt)
    schedule = afterProbe(schedule, check, { problem: works(beganAt) ? undefined : 'refused', beganAt, endedAt })
    const { verdict } = schedule.tally
    if (verdict !== 'waiting') outcome.reached[verdict] ??= endedAt
  }
  return outcome
}

test('probes rapidly at startup until the first success, then at the configured interval', () => {
  expect(simulate(CHECK, at => at >= 250).probes.slice(0, 6)).toEqual([0, 100, 200, 300, 10_300, 20_300])
  expect(simulate(CHECK, at => at >= 12_000).reached.passing).toBeLessThanOrEqual(13_500)
})

test('does not count extra startup probes toward the failure threshold', async () => {
  const settings = fc.record({
    interval: fc.integer({ min: 1, max: 60_000 }),
    failures: fc.integer({ min: 1, max: 5 }),
  })
  await fc.assert(
    fc.property(settings, fc.integer({ min: 0, max: 30_000 }), ({ interval, failures }, probeMs) => {
      const { reached } = simulate({ ...CHECK, interval, failures }, () => false, probeMs)
      expect(reached.failing).toBeCloseTo(failures * probeMs + (failures - 1) * interval)
    }),
  )
})

test('waits the full interval between probes when a check needs several successes to pass', () => {
  expect(simulate({ ...CHECK, successes: 3 }, at => at >= 250).reached).toEqual({ passing: 20_300 })
})

test('stops the extra startup probes once the check is passing or failing', () => {
  expect(simulate(CHECK, at => at === 0).probes.slice(0, 3)).toEqual([0, 10_000, 20_000])
  expect(simulate({ ...CHECK, failures: 1 }, () => false).probes.slice(0, 3)).toEqual([0, 10_000, 20_000])
})

test('bounds the number of startup probes when the interval is long', () => {
  expect(simulate({ ...CHECK, interval: 3_600_000 }, () => false).probes.length).toBeLessThan(100)
})

test('does not probe more often at startup if the check sets keepsInterval', () => {
  expect(simulate({ ...CHECK, keepsInterval: true }, () => false).probes.slice(0, 2)).toEqual([0, 10_000])
})

import { expect, test } from 'vitest'
import { defaultRestartAfter, Watchdog, type WatchedProgram } from '../../../rollout/index.ts'

const [AFTER_MS, START_MS, HOUR] = [30_000, 300_000, 3_600_000]

const program = (health: WatchedProgram['health'], startedAt = 0, rest: Partial<WatchedProgram> = {}) => ({
  run: { pid: startedAt, startedAt },
  health,
  restartAfterMs: AFTER_MS,
  startWithinMs: START_MS,
  ...rest,
})

function afterPassing(): Watchdog {
  const watchdog = new Watchdog()
  expect(watchdog.step(0, program('passing'))).toBeUndefined()
  return watchdog
}

test('a program is restarted once it has failed for the whole time, without a break', () => {
  const watchdog = afterPassing()
  expect(watchdog.step(1_000, program('failing'))).toBe(1_000 + AFTER_MS)
  expect(watchdog.step(2_000, program('failing'))).toBe(1_000 + AFTER_MS)
  watchdog.step(3_000, program('passing'))
  expect(watchdog.step(4_000, program('failing'))).toBe(4_000 + AFTER_MS)
})

test('the time starts again when a hold ends', () => {
  const watchdog = afterPassing()
  watchdog.step(1_000, program('failing'))
  expect(watchdog.step(2_000, program('failing', 0, { restartAfterMs: undefined }))).toBeUndefined()
  expect(watchdog.step(HOUR, program('failing'))).toBe(HOUR + AFTER_MS)
})

test('a program that does not run, or whose checks have no result yet, is left alone', () => {
  expect(afterPassing().step(HOUR, program('failing', 0, { run: undefined }))).toBeUndefined()
  expect(afterPassing().step(HOUR, program('unknown'))).toBeUndefined()
})

test('a program that has not passed yet gets its time to start, and more after each restart', () => {
  const watchdog = new Watchdog()
  const waits: number[] = []
  for (let now = 0; waits.length < 8; now += waits.at(-1)!) {
    waits.push(watchdog.step(now + 3_000, program('failing', now))! - now)
    watchdog.restarting()
  }
  expect(waits.map(ms => Math.floor(ms / 60_000))).toEqual([5, 5, 10, 20, 40, 80, 160, 320])
})

test('an adopted program that has had its time to start is restarted after the usual time', () =>
  expect(new Watchdog().step(HOUR, program('failing'))).toBe(HOUR + AFTER_MS))

test.each([
  ['doubles if the program soon fails again', AFTER_MS - 1, 2 * AFTER_MS],
  ['is the first again if the restart has helped', AFTER_MS, AFTER_MS],
])('the wait %s', (_, healthyMs, waitMs) => {
  const watchdog = afterPassing()
  watchdog.restarting()
  watchdog.step(HOUR, program('passing', HOUR))
  expect(watchdog.step(HOUR + healthyMs, program('failing', HOUR))).toBe(HOUR + healthyMs + waitMs)
})

test('by default only an app with a failover time is restarted, before it would move', () =>
  expect([60_000, 0, null, undefined].map(defaultRestartAfter)).toEqual([30_000, 1_000, undefined, undefined]))

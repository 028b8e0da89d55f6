import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import { createWakeTimer } from '../../../daemon/base/wake-timer.ts'

beforeEach(() => void vi.useFakeTimers({ now: 0 }))
afterEach(() => void vi.useRealTimers())

function timer() {
  const wakes: number[] = []
  return { wakes, ...createWakeTimer(Date.now, () => wakes.push(Date.now())) }
}

test('fires only at the most recently set time, and not after a cancel', () => {
  const { wakes, set, cancel } = timer()
  set(100)
  set(300)
  vi.advanceTimersByTime(1_000)
  set(2_000)
  cancel()
  vi.runAllTimers()
  expect(wakes).toEqual([300])
})

test('caps a delay of months at one hour instead of firing immediately', () => {
  const { wakes, set } = timer()
  set(90 * 86_400_000)
  vi.runAllTimers()
  expect(wakes).toEqual([3_600_000])
})

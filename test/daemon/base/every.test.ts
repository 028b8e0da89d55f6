import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import { everySeconds } from '../../../daemon/base/every.ts'

beforeEach(() => void vi.useFakeTimers({ now: 10_400 }))
afterEach(() => void vi.useRealTimers())

test('runs the callback periodically, aligned to whole seconds, until stopped', () => {
  const calls: number[] = []
  const stop = everySeconds(3, () => calls.push(Date.now()))
  vi.advanceTimersByTime(9_000)
  stop()
  vi.advanceTimersByTime(9_000)
  expect(calls).toEqual([13_001, 16_001, 19_001])
})

test('allows the callback to stop its own timer', () => {
  const work = vi.fn(() => stop())
  const stop = everySeconds(1, work)
  vi.advanceTimersByTime(5_000)
  expect(work).toHaveBeenCalledOnce()
})

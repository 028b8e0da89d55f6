import { setFlagsFromString } from 'node:v8'
import { expect, onTestFinished, test, vi } from 'vitest'
import { allowHeapGrowth } from '../../../daemon/base/heap-headroom.ts'

vi.mock('node:v8')

test("raises V8's heap growth factor until ten seconds after the last allowHeapGrowth call", () => {
  vi.useFakeTimers()
  onTestFinished(() => void vi.useRealTimers())
  allowHeapGrowth()
  vi.advanceTimersByTime(6_000)
  allowHeapGrowth()
  vi.advanceTimersByTime(6_000)
  expect(setFlagsFromString).toHaveBeenLastCalledWith('--heap-growing-percent=100')
  vi.advanceTimersByTime(4_000)
  expect(setFlagsFromString).toHaveBeenLastCalledWith('--heap-growing-percent=0')
})

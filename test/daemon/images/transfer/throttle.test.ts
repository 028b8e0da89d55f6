import { afterEach, expect, test, vi } from 'vitest'
import { nodeNumber } from '../../../membership/support.ts'
import { throttled } from './support.ts'

afterEach(() => vi.useRealTimers())

test('a sender that takes little at a time waits for no tick while a limit leaves room', async () => {
  vi.useFakeTimers({ toFake: ['setInterval', 'Date'] })
  const throttle = throttled(() => ({ total: 100_000_000, zones: {}, budget: undefined }))
  const { signal } = new AbortController()
  const first = throttle.take(nodeNumber(2), 65_536, signal)
  vi.advanceTimersByTime(100)
  await first
  // No tick comes from here on, and what 25 ms are good for is there.
  let taken = 0
  for (let turn = 0; turn < 10; turn++) taken += await throttle.take(nodeNumber(2), 65_536, signal)
  expect(taken).toBe(10 * 65_536)
})

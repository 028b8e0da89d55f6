import { afterEach, expect, test, vi } from 'vitest'
import { nodeNumber } from '../../../membership/support.ts'
import { throttled } from './support.ts'

afterEach(() => vi.useRealTimers())

test('grants small bandwidth requests immediately while traffic is under the rate limit', async () => {
  vi.useFakeTimers({ toFake: ['setInterval', 'Date'] })
  const throttle = throttled(() => ({ total: 100_000_000, zones: {}, budget: undefined }))
  const { signal } = new AbortController()
  const first = throttle.take(nodeNumber(2), 65_536, signal)
  vi.advanceTimersByTime(100)
  await first
  // The fake clock stays still, so these requests must be served from the 25 ms worth of tokens already available.
  let taken = 0
  for (let turn = 0; turn < 10; turn++) taken += await throttle.take(nodeNumber(2), 65_536, signal)
  expect(taken).toBe(10 * 65_536)
})

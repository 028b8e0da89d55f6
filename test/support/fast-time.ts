import { syncBuiltinESMExports } from 'node:module'
import { onTestFinished, vi } from 'vitest'
import { timeLimit } from '../../daemon/base/time-limit.ts'

/** How far the clock moves for each real millisecond that the event loop has to spare. */
const STEP_MS = 10

/**
 * Makes timers and clocks run up to ten times faster until the test ends, for a test that waits for a timeout of the
 * product. The clock only moves between iterations of the event loop, so a loaded machine does not cause timeouts. That
 * holds for work within this process: another process would seem ten times slower.
 */
export function speedUpTime(): void {
  const realSetTimeout = setTimeout
  vi.useFakeTimers({
    now: Date.now(),
    toFake: ['setTimeout', 'clearTimeout', 'setInterval', 'clearInterval', 'Date', 'performance'],
  })
  // Without this, named imports of node:timers/promises would keep the real functions.
  syncBuiltinESMExports()
  const timeout = vi.spyOn(AbortSignal, 'timeout').mockImplementation(ms => timeLimit(ms))
  let isOver = false
  const ticking = (async () => {
    while (!isOver) {
      await vi.advanceTimersByTimeAsync(STEP_MS)
      await new Promise(resolve => realSetTimeout(resolve, 1))
    }
  })()
  onTestFinished(async () => {
    isOver = true
    await ticking
    timeout.mockRestore()
    vi.useRealTimers()
    syncBuiltinESMExports()
  })
}

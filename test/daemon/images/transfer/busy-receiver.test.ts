import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import { createPacer } from '../../../../daemon/images/transfer/pacer.ts'
import { millis, seededRandom } from '../../../../protocol/index.ts'

beforeEach(() => void vi.useFakeTimers())
afterEach(() => void vi.useRealTimers())

/**
 * Returns the number of credit grants needed to receive 1 MiB. Data arrives immediately after the first grant, and 0.5
 * to 1.5 s after each later grant. `lateMs` returns how late the receiver's timers fire in each 250 ms step.
 */
async function grantsNeeded(lateMs: (quarter: number) => number) {
  const random = seededRandom(1)
  let lostMs = 0
  const now = () => millis(Date.now() + lostMs)
  const pacer = createPacer(now)
  const lane = pacer.lane()
  const inFlight: { at: number; bytes: number }[] = []
  let [left, grants] = [2 ** 20, 0]
  void (async () => {
    while (left > 0 && !pacer.free) {
      const bytes = await lane.take(() => left, new AbortController().signal)
      left -= bytes
      inFlight.push({ at: now() + (grants++ === 0 ? 0 : 500 + random.int(1_000)), bytes })
    }
  })()
  for (let quarter = 0; left > 0 && !pacer.free; quarter++) {
    await vi.advanceTimersByTimeAsync(0)
    while (inFlight.length > 0 && inFlight[0]!.at <= now()) lane.came(inFlight.shift()!.bytes)
    lostMs += lateMs(quarter)
    await vi.advanceTimersByTimeAsync(250)
  }
  return grants
}

test("does not treat delayed data as network congestion if the receiver's own timers always fire late", async () => {
  expect(await grantsNeeded(() => 250)).toBeLessThan(40)
})

test.each([
  ['punctual', () => 0],
  ['late only now and then', (quarter: number) => (quarter % 5 === 4 ? 500 : 0)],
])("treats delayed data as network congestion if the receiver's own timers are %s", async (_, lateMs) => {
  expect(await grantsNeeded(lateMs)).toBeGreaterThan(200)
})

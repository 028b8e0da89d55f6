import * as fc from 'fast-check'
import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import { createFrameMemory } from '../../../../daemon/network/streams/frame-memory.ts'
import { CHUNK } from '../../../../protocol/index.ts'

beforeEach(() => void vi.useFakeTimers())
afterEach(() => void vi.useRealTimers())

test('allocates non-overlapping buffers of the requested length', async () => {
  await fc.assert(
    fc.property(fc.array(fc.record({ bytes: fc.nat(CHUNK.max + 200), back: fc.nat(7) }), { maxLength: 60 }), wanted => {
      const memory = createFrameMemory()
      const used: { frame: Buffer; mark: number }[] = []
      for (const [mark, { bytes, back }] of wanted.entries()) {
        const frame = memory.take(bytes)
        expect(frame.byteLength).toBe(bytes)
        used.push({ frame: frame.fill(mark), mark })
        // Return a buffer to the pool as a subarray, as a decoder would. Returning it twice must be harmless.
        const [done] = back < used.length ? used.splice(back, 1) : []
        for (let times = 0; times < 2; times++) if (done !== undefined) memory.giveBack(done.frame.subarray(bytes >> 1))
      }
      for (const { frame, mark } of used) expect(frame.every(byte => byte === mark)).toBe(true)
    }),
  )
})

test('reuses returned buffers, pools at most 16 MiB and frees the pool when idle', () => {
  const memory = createFrameMemory()
  const first = memory.take(70_000)
  memory.giveBack(first)
  expect(memory.take(90_000).buffer).toBe(first.buffer)
  const many = Array.from({ length: 100 }, () => memory.take(CHUNK.max))
  for (const each of many) memory.giveBack(each)
  expect(memory.unused()).toBeGreaterThan(15 * 2 ** 20)
  expect(memory.unused()).toBeLessThanOrEqual(16 * 2 ** 20)
  vi.advanceTimersByTime(10_000)
  expect(memory.unused()).toBe(0)
  expect(vi.getTimerCount()).toBe(0)
})

import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { payloadOf, wireSize } from '../../../../daemon/images/transfer/overhead.ts'

test('payloadOf returns nearly the largest payload that fits in a given number of bytes on the wire', async () => {
  await fc.assert(
    fc.property(fc.integer({ min: 200, max: 128 * 1024 }), wire => {
      const bytes = payloadOf(wire)
      expect(bytes).toBeGreaterThan(0)
      expect(wireSize(bytes)).toBeLessThanOrEqual(wire)
      expect(payloadOf(wireSize(bytes))).toBeGreaterThanOrEqual(bytes - 22)
    }),
  )
})

test('wireSize counts a full TCP segment as 1514 bytes', () => {
  // A TCP segment carries 1448 bytes, including 22 bytes of TLS overhead and 20 bytes of message overhead.
  expect(wireSize(1_448 - 22 - 20)).toBe(1_514)
  expect(wireSize(1_448 - 22 - 20 + 1)).toBe(1_514 + 1 + 66)
})

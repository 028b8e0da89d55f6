import { describe, expect, it } from 'vitest'
import { type Backoff, backoffMs, seededRandom, withJitter } from '../../../protocol/index.ts'

const delays = (backoff: Backoff): number[] => [0, 1, 2, 3, 4].map(earlier => backoffMs(backoff, earlier))

describe('backoffMs', () => {
  it('doubles from the first delay up to the last', () => {
    expect(delays({ first: 500, last: 3_000 })).toEqual([500, 1_000, 2_000, 3_000, 3_000])
  })

  it('grows by the given factor', () => {
    expect(delays({ first: 10, last: 1_000, factor: 4 })).toEqual([10, 40, 160, 640, 1_000])
  })

  it.each([31, 32, 53, 1_024, Number.MAX_SAFE_INTEGER])('stays at its limit after %d delays', earlier => {
    expect(backoffMs({ first: 1, last: 60_000 }, earlier)).toBe(60_000)
    expect(backoffMs({ first: 0, last: 60_000 }, earlier)).toBe(0)
  })
})

describe('withJitter', () => {
  it('covers the upper half of the delay', () => {
    const random = seededRandom(1)
    expect(new Set(Array.from({ length: 200 }, () => withJitter(8, random)))).toEqual(new Set([4, 5, 6, 7, 8]))
  })

  it('draws one number, so that seeded runs stay the same', () => {
    const [used, expected] = [seededRandom(7), seededRandom(7)]
    expect(withJitter(1_000, used)).toBe(500 + expected.int(501))
    expect(used.float()).toBe(expected.float())
  })
})

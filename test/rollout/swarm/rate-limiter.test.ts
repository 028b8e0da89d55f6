import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { millis } from '../../../protocol/index.ts'
import {
  type BandwidthRequest,
  createBudgetTracker,
  createRateLimiter,
  type RateLimits,
} from '../../../rollout/index.ts'

const ZONES = ['a', 'b', 'c']
const rate = fc.integer({ min: 10_000, max: 20_000_000 })
const limits: fc.Arbitrary<RateLimits> = fc.record({
  total: fc.option(rate, { nil: undefined }),
  zones: fc.dictionary(fc.constantFrom(...ZONES), rate),
})
const wants: fc.Arbitrary<BandwidthRequest<number>[]> = fc
  .array(fc.record({ zone: fc.constantFrom(...ZONES), bytes: fc.integer({ min: 0, max: 5_000_000 }) }), {
    maxLength: 8,
  })
  .map(list => list.map((want, id) => ({ ...want, id, metered: false })))

test('never exceeds a rate limit by more than 10% in any second', async () => {
  await fc.assert(
    fc.property(
      limits,
      fc.array(fc.tuple(fc.integer({ min: 1, max: 400 }), wants), { maxLength: 60 }),
      (given, calls) => {
        const { allot } = createRateLimiter()
        const passed: { at: number; zone: string; bytes: number }[] = []
        let now = 0
        for (const [later, asked] of calls) {
          now += later
          const shares = allot(millis(now), given, asked, Number.POSITIVE_INFINITY)
          for (const { id, zone, bytes } of asked) {
            const share = shares.get(id) ?? 0
            expect(share).toBeLessThanOrEqual(bytes)
            passed.push({ at: now, zone, bytes: share })
          }
        }
        for (const { at: from } of passed) {
          const second = passed.filter(({ at }) => at >= from && at < from + 1_000)
          const sum = (zone?: string): number =>
            second.filter(each => zone === undefined || each.zone === zone).reduce((all, { bytes }) => all + bytes, 0)
          const most = (limit: number): number => limit * 1.1
          if (given.total !== undefined) expect(sum()).toBeLessThanOrEqual(most(given.total))
          for (const [zone, limit] of Object.entries(given.zones)) expect(sum(zone)).toBeLessThanOrEqual(most(limit))
        }
      },
    ),
    { numRuns: 200 },
  )
})

test('transfers with unlimited demand use the whole rate limit and share it evenly', async () => {
  await fc.assert(
    fc.property(rate, fc.integer({ min: 1, max: 6 }), (total, count) => {
      const { allot } = createRateLimiter()
      const got = new Array<number>(count).fill(0)
      for (let now = 0; now <= 20_000; now += 25) {
        // As in daemon/images/transfer/throttle.ts, a served transfer moves to the back of the queue.
        const order = got.map((bytes, id) => ({ id, bytes })).sort((a, b) => a.bytes - b.bytes)
        const asked = order.map(({ id }) => ({ id, zone: 'a', metered: false, bytes: 1_000_000 }))
        for (const [id, bytes] of allot(millis(now), { total, zones: {} }, asked, Number.POSITIVE_INFINITY))
          got[id]! += bytes
      }
      const sum = got.reduce((all, bytes) => all + bytes, 0)
      expect(sum).toBeGreaterThanOrEqual(total * 20 * 0.98)
      for (const bytes of got) expect(Math.abs(bytes - sum / count)).toBeLessThanOrEqual(Math.max(1_024, sum * 0.02))
    }),
    { numRuns: 30 },
  )
})

test('applies a raised, lowered or removed limit immediately', () => {
  const { allot } = createRateLimiter()
  const want = [{ id: 1, zone: 'a', metered: false, bytes: 10_000_000 }]
  const over = (from: number, to: number, given: RateLimits): number => {
    let sum = 0
    for (let now = from; now < to; now += 25)
      sum += allot(millis(now), given, want, Number.POSITIVE_INFINITY).get(1) ?? 0
    return sum
  }
  over(0, 1_000, { total: 1_000_000, zones: {} })
  const raised = over(1_000, 2_000, { total: 4_000_000, zones: {} })
  expect(raised).toBeGreaterThan(3_800_000)
  expect(raised).toBeLessThanOrEqual(4_400_000)
  expect(over(2_000, 3_000, { total: 500_000, zones: {} })).toBeLessThanOrEqual(550_000)
  expect(over(3_000, 3_025, { zones: {} })).toBe(10_000_000)
})

test('pauses only metered traffic once the data allowance is spent, until the next period starts', () => {
  const { allot } = createRateLimiter()
  const tracker = createBudgetTracker()
  const budget = { bytes: 10_000, window: 60_000 }
  const asked = [
    { id: 'far', zone: 'b', metered: true, bytes: 4_000 },
    { id: 'near', zone: 'a', metered: false, bytes: 4_000 },
  ]
  const round = (now: number): [number, number] => {
    const shares = allot(millis(now), { zones: {} }, asked, tracker.left(budget, millis(now)))
    tracker.spend(shares.get('far') ?? 0)
    return [shares.get('far') ?? 0, shares.get('near') ?? 0]
  }
  let spent = 0
  for (let now = 0; now < 60_000; now += 5_000) {
    const [far, near] = round(now)
    spent += far
    expect(near).toBe(4_000)
  }
  // The last bytes of the budget stay unspent if they are too few for a message.
  expect(spent).toBeGreaterThan(10_000 - 512)
  expect(spent).toBeLessThanOrEqual(10_000)
  expect(round(60_000)[0]).toBe(4_000)
  // The spent budget survives a restart.
  expect(createBudgetTracker(tracker.spent()).left(budget, millis(60_001))).toBe(6_000)
})

test.each([
  ['the total limit', { total: 100_000, zones: {} }],
  ['a zone limit', { zones: { a: 100_000 } }],
])('data that arrives late and in a burst is deducted from later grants under %s', (_, given) => {
  /** Runs a sender that uses each grant at once, except during its pause, and returns the bytes of its fastest second. */
  const fastestSecond = (pauseMs: number): number => {
    const { allot, received } = createRateLimiter()
    const arrivals: { at: number; bytes: number }[] = []
    let credit = 0
    for (let at = 0; at < 4_000; at += 25) {
      credit += allot(millis(at), given, [{ id: 0, zone: 'a', metered: false, bytes: 1e9 }], 0).get(0) ?? 0
      if (at >= 1_000 && at < 1_000 + pauseMs) continue
      received(millis(at), given, 'a', credit)
      arrivals.push({ at, bytes: credit })
      credit = 0
    }
    const from = (start: number) => arrivals.filter(({ at }) => at >= start && at < start + 1_000)
    return Math.max(...arrivals.map(({ at }) => from(at).reduce((sum, { bytes }) => sum + bytes, 0)))
  }
  expect(fastestSecond(0)).toBe(100_000)
  for (const pauseMs of [50, 100, 300, 500]) expect(fastestSecond(pauseMs)).toBeLessThanOrEqual(110_000)
})

test('a flood from one peer delays further grants by at most a second', () => {
  const { allot, received } = createRateLimiter()
  const given = { total: 100_000, zones: {} }
  received(millis(0), given, 'a', 1e9)
  expect(allot(millis(1_025), given, [{ id: 0, zone: 'b', metered: false, bytes: 1e9 }], 0).has(0)).toBe(true)
})

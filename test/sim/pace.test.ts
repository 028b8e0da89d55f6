import { expect, test } from 'vitest'
import { type Millis, millis, seededRandom } from '../../protocol/index.ts'
import { type CongestionControl, createCongestionControl } from '../../rollout/index.ts'

/*
 * Simulates one bottleneck link with a FIFO queue in virtual time. Senders use their flow-control credit immediately. A
 * traffic shaper allows a burst after an idle period, like tc-tbf(8).
 */
interface Link {
  /** The bandwidth in bytes per millisecond. */
  readonly rate: number
  /** The round-trip time in milliseconds. */
  readonly roundTrip: number
  /** The traffic shaper's burst size in bytes. */
  readonly burst: number
}

interface Run {
  /** The total transfer time in milliseconds. */
  readonly took: number
  /** The maximum queueing delay after the first fifth of the transfer, in milliseconds. */
  readonly longest: number
  readonly free: boolean
}

const CHUNK = 80_000

/**
 * Downloads `total` bytes in chunks from four senders. `mute` is the number of senders that never answer a request, and
 * `packed` is the compression ratio. After sending a compressed chunk, a sender gets no request for one second.
 */
function run(
  control: CongestionControl<number>,
  { rate, roundTrip, burst }: Link,
  total: number,
  { mute = 0, packed = 1 } = {},
): Run {
  const random = seededRandom(1)
  const agenda: { at: number; what: () => void }[] = []
  const at = (time: number, what: () => void): void => {
    let low = 0
    for (let high = agenda.length; low < high;) {
      const middle = (low + high) >> 1
      if (agenda[middle]!.at > time) low = middle + 1
      else high = middle
    }
    agenda.splice(low, 0, { at: time, what })
  }
  let now = 0
  const clock = (): Millis => millis(Math.floor(now))
  let tokens = burst
  let filledAt = 0
  let linkFree = 0
  let came = 0
  let longest = 0
  const senders = Array.from({ length: 4 }, (_, id) => ({
    id,
    since: clock(),
    wants: CHUNK,
    due: CHUNK * packed,
    unsent: CHUNK * packed,
    restsUntil: 0,
    mute: id < mute,
    allowed: 0,
  }))

  /** Splits the sender's bytes into packets, and queues them on the link. */
  const send = (sender: (typeof senders)[number], bytes: number): void => {
    const sent = Math.min(bytes, sender.unsent)
    sender.unsent -= sent
    for (let left = sent; left > 0; left -= 1_448) {
      const size = Math.min(left, 1_448)
      tokens = Math.min(burst, tokens + Math.max(0, now - Math.max(filledAt, linkFree)) * rate)
      filledAt = now
      const fromBurst = linkFree <= now ? Math.min(tokens, size) : 0
      tokens -= fromBurst
      linkFree = Math.max(linkFree, now) + (size - fromBurst) / rate
      if (came > total / 5) longest = Math.max(longest, linkFree - now)
      at(linkFree + roundTrip / 2, () => {
        came += size
        sender.due -= size
        control.came(clock(), sender.id, size)
        if (sender.due === 0 && packed < 1) {
          Object.assign(sender, { wants: 0, restsUntil: now + 1_000 })
          control.settled(sender.id)
        }
        share()
      })
    }
  }
  const share = (): void => {
    for (const sender of senders)
      if (!sender.mute && sender.due === 0 && now >= sender.restsUntil && came < total) {
        const due = CHUNK * packed
        Object.assign(sender, { wants: CHUNK, due, unsent: due, since: clock() })
      }
    const waiting = senders.filter(({ wants }) => wants > 0)
    const given = control.free(clock())
      ? new Map(waiting.map(({ id, wants }) => [id, wants]))
      : control.grant(
          clock(),
          waiting.map(({ id, since, wants }) => ({ id, since, bytes: wants })),
        )
    for (const [id, bytes] of random.shuffle([...given])) {
      const sender = senders[id]!
      sender.wants -= bytes
      if (!sender.mute) at(now + roundTrip / 2, () => send(sender, bytes))
    }
  }
  const tick = (): void => {
    share()
    at(now + 250, tick)
  }
  tick()
  while (came < total) {
    const { at: time, what } = agenda.pop()!
    now = time
    what()
    if (now > 3_600_000) throw new Error('an hour has passed')
  }
  return { took: now, longest, free: control.free(clock()) }
}

/** Disables congestion control: senders reply without waiting for credit. */
const heedless = (): CongestionControl<number> => ({
  ...createCongestionControl<number>(),
  free: () => true,
})

const SLOW: Link = { rate: 10, roundTrip: 20, burst: 32_768 }

test.each([
  ['10 KB/s behind a shaper', SLOW],
  ['10 KB/s', { rate: 10, roundTrip: 2, burst: 0 }],
  ['50 KB/s over a satellite', { rate: 50, roundTrip: 600, burst: 0 }],
  ['100 KB/s', { rate: 100, roundTrip: 40, burst: 32_768 }],
])('saturates a link of %s with at most one second of queueing delay', (_, link) => {
  const total = link.rate * 60_000
  const { took, longest } = run(createCongestionControl(), link, total)
  expect(took).toBeLessThanOrEqual((1.1 * total) / link.rate)
  expect(longest).toBeLessThanOrEqual(1_000)
})

test('without congestion control, queueing delay on a slow link exceeds 20 seconds', () => {
  expect(run(heedless(), SLOW, 600_000).longest).toBeGreaterThan(20_000)
})

test.each([
  ['32 Mbit/s', { rate: 4_000, roundTrip: 2, burst: 0 }],
  ['a gigabit', { rate: 125_000, roundTrip: 1, burst: 0 }],
  ['a gigabit over an ocean', { rate: 125_000, roundTrip: 150, burst: 0 }],
])('classifies a link of %s as fast within the first MiB', (_, link) => {
  const { took, free } = run(createCongestionControl(), link, 2 ** 20)
  expect(free).toBe(true)
  expect(took).toBeLessThanOrEqual(2 ** 20 / link.rate + 16 * link.roundTrip + 50)
})

test('an unresponsive sender delays a slow download by at most five seconds', () => {
  const total = 600_000
  expect(run(createCongestionControl(), SLOW, total, { mute: 1 }).took).toBeLessThanOrEqual(total / SLOW.rate + 5_000)
})

test('saturates a slow link even when chunks compress to a tenth of their size', () => {
  const total = 600_000
  const { took, longest } = run(createCongestionControl(), SLOW, total, { packed: 0.1 })
  expect(took).toBeLessThanOrEqual((1.15 * total) / SLOW.rate)
  expect(longest).toBeLessThanOrEqual(1_000)
})

test('detects that a fast link has become slow', () => {
  const control = createCongestionControl<number>()
  run(control, { rate: 125_000, roundTrip: 1, burst: 0 }, 2 ** 20)
  let now = 60_000
  for (let second = 0; second < 3; second++) {
    now += 1_000
    control.heard(millis(now), 10_000, true)
  }
  expect(control.free(millis(now))).toBe(false)
})

test.each([
  ['five at 100 KB/s', [100, 100, 100, 100, 100]],
  ['one at 10 KB/s beside one at 100', [10, 100]],
  ['three at 5 KB/s beside one at 300', [5, 5, 5, 300]],
])('combines the bandwidth of slow senders: %s', (_, rates) => {
  const control = createCongestionControl<number>()
  const senders = rates.map((rate, id) => ({ id, rate, allowed: 0 }))
  let came = 0
  // Each sender uses its credit at its own rate. The link is not the bottleneck.
  for (let now = 0; now < 10_000; now += 10) {
    for (const sender of senders) {
      const bytes = Math.min(sender.allowed, 10 * sender.rate)
      if (bytes === 0) continue
      sender.allowed -= bytes
      came += bytes
      control.came(millis(now), sender.id, bytes)
    }
    const wants = senders.map(({ id, allowed }) => ({ id, since: millis(id), bytes: 500_000 - allowed }))
    for (const [id, bytes] of control.grant(millis(now), wants)) senders[id]!.allowed += bytes
  }
  expect(came).toBeGreaterThan(0.8 * rates.reduce((sum, rate) => sum + rate) * 10_000)
})

test.each([
  [700, false],
  [2_000, true],
])('provisionally treats a link of %i KB/s as fast, and reassesses it after four seconds', (rate, isFast) => {
  const control = createCongestionControl<number>()
  const { took, free } = run(control, { rate, roundTrip: 2, burst: 0 }, 300_000)
  expect(free).toBe(true)
  for (let second = 1; second <= 4; second++)
    control.heard(millis(Math.ceil(took) + 1_000 * second), 1_000 * rate, true)
  expect(control.free(millis(Math.ceil(took) + 4_000))).toBe(isFast)
})

test("a traffic shaper's burst does not cause a 250 KB/s link to be classified as fast", () => {
  expect(run(createCongestionControl(), { rate: 250, roundTrip: 2, burst: 32_768 }, 2 ** 22).free).toBe(false)
})

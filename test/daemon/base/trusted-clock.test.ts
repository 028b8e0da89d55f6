import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { createTrustedClock, type TrustedClock } from '../../../daemon/base/trusted-clock.ts'
import { type Millis, millis } from '../../../protocol/index.ts'

const DAY = 86_400_000
const HOUR = 3_600_000
const TODAY = 1_800_000_000_000
const quiet = { warn: () => undefined } as never

/** A fake host with a settable wall clock and a disk that survives daemon restarts. */
function host() {
  const disk = new Map<string, Uint8Array>()
  let wall = TODAY
  let elapsed = 0
  return {
    set(time: number) {
      wall = time
    },
    pass(ms: number) {
      wall += ms
      elapsed += ms
    },
    start(): Promise<TrustedClock> {
      const booted = elapsed
      const monotonic = (): number => elapsed - booted
      const store = {
        readFile: async (name: string) => disk.get(name),
        writeDurably: async (name: string, bytes: Uint8Array) => void disk.set(name, bytes),
      }
      return createTrustedClock(store, () => millis(wall), quiet, monotonic)
    },
  }
}

test('resumes from the last saved time when the system clock was set back during downtime', async () => {
  const device = host()
  const before = await device.start()
  before.signed((TODAY - 100 * DAY) as Millis)
  await before.stop()
  device.set(TODAY - 30 * DAY)
  const latest = await device.start()
  expect(latest()).toBe(TODAY)
  device.pass(5_000)
  expect(latest()).toBe(TODAY + 5_000)
})

test('advances to an operator-signed timestamp when the system clock is behind', async () => {
  const device = host()
  device.set(0)
  const latest = await device.start()
  latest.signed(TODAY as Millis)
  device.pass(1_000)
  expect(latest()).toBe(TODAY + 1_000)
  await latest.stop()
  expect((await device.start())()).toBe(TODAY + 1_000)
})

test('recovers after the system clock was temporarily set far into the future', async () => {
  const device = host()
  const before = await device.start()
  before.signed(TODAY as Millis)
  await before.stop()
  device.set(TODAY + 70 * 366 * DAY)
  await (await device.start()).stop()
  device.set(TODAY + DAY)
  expect((await device.start())()).toBe(TODAY + DAY)
})

test('stays monotonic across restarts and clock errors of under a year', async () => {
  const step = fc.oneof(
    fc.record({ type: fc.constant('set' as const), to: fc.integer({ min: -300, max: 300 }) }),
    fc.record({ type: fc.constant('pass' as const), ms: fc.nat(DAY) }),
    fc.record({ type: fc.constant('restart' as const) }),
    fc.record({ type: fc.constant('signed' as const), to: fc.nat(50) }),
  )
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 30 }), async steps => {
      const device = host()
      let latest = await device.start()
      latest.signed(TODAY as Millis)
      let shown = 0
      for (const next of steps) {
        if (next.type === 'set') device.set(TODAY + next.to * DAY)
        else if (next.type === 'pass') device.pass(next.ms)
        else if (next.type === 'signed') latest.signed((TODAY + next.to * DAY) as Millis)
        else {
          await latest.stop()
          latest = await device.start()
        }
        expect(latest()).toBeGreaterThanOrEqual(shown)
        shown = latest()
      }
      await latest.stop()
    }),
  )
})

test.each([false, true])('pauses until a system clock that was set back catches up (restart: %s)', async restart => {
  const device = host()
  device.set(TODAY + 2 * HOUR)
  let latest = await device.start()
  // Record an operator's statement dated by the fast clock, as happens when the fleet was created on this host.
  latest.signed(millis(TODAY + 2 * HOUR))
  if (restart) await latest.stop()
  device.set(TODAY)
  if (restart) latest = await device.start()
  device.pass(HOUR)
  expect(latest()).toBe(TODAY + 2 * HOUR)
  device.pass(2 * HOUR)
  expect(latest()).toBe(TODAY + 3 * HOUR)
})

test("reaches a plan's expiry time on schedule even if the system clock is set back", async () => {
  const device = host()
  const latest = await device.start()
  latest.signed(millis(TODAY), millis(TODAY + HOUR))
  device.set(TODAY - 5 * HOUR)
  device.pass(2 * HOUR)
  expect(latest()).toBeGreaterThan(TODAY + HOUR)
})

test('keeps advancing when the system clock is repeatedly set back', async () => {
  const device = host()
  const latest = await device.start()
  for (let hour = 0; hour < 24; hour++) {
    device.pass(HOUR)
    device.set(TODAY)
  }
  expect(latest()).toBe(TODAY + DAY)
})

test('a backward correction survives a restart, but is limited to the newest signed timestamp', async () => {
  const device = host()
  device.set(TODAY + 30 * DAY)
  const latest = await device.start()
  latest.signed(millis(TODAY + HOUR))
  device.set(TODAY)
  latest.correct(millis(TODAY))
  expect(latest()).toBe(TODAY + HOUR)
  device.pass(2 * HOUR)
  await latest.stop()
  expect((await device.start())()).toBe(TODAY + 2 * HOUR)
})

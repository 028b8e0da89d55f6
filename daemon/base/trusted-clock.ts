import type { Logger } from 'pino'
import * as z from 'zod'
import { check, decode, encode, fields, type Millis, millis } from '../../protocol/index.ts'
import { createListeners } from './listeners.ts'

/**
 * The time saved by the previous run is ignored if it is more than this far ahead of the last signed timestamp.
 * Otherwise, briefly setting the host's clock to 2099 would make every plan count as expired until 2099.
 */
const MAX_UNSIGNED_LEAD_MS = 366 * 86_400_000
/**
 * If the host clock is behind the trusted time by at most this much, the trusted time pauses until the clock catches
 * up. This covers a hardware clock set to the wrong time zone. If the host clock is further behind, as after a dead
 * battery, the trusted time keeps advancing.
 */
const MAX_WAIT_MS = 15 * 3_600_000
/** How often the trusted time is saved. A crash can set the trusted time back by at most this much. */
const SAVE_INTERVAL_MS = 10 * 60_000
const FILE = 'time'
const schema = z.tuple([fields.time, fields.time])

/**
 * The time used for expiry checks. It is never earlier than a time known to have passed, even after a restart with a
 * host clock that was set back or lost its battery. Known times are the timestamps of fully signed policies and plans,
 * and past readings of the host clock. Do not use it for timers: it may stand still, and `correct` can move it back.
 */
export interface TrustedClock {
  (): Millis
  /**
   * Records that time `at` has passed, because enough operators signed a statement then. If `expires` is given, this
   * clock keeps running from `at` until it passes `expires`, whatever the host's clock shows.
   */
  signed(at: Millis, expires?: Millis): void
  /**
   * Sets this clock back to `to`, but no earlier than the newest timestamp passed to `signed`. Used when a comparison
   * with peers shows that this clock is ahead.
   */
  correct(to: Millis): void
  onCorrected(listener: () => void): void
  /** Saves this clock's state to disk, so that a restart does not set it back. Never rejects. */
  keep(): Promise<void>
  /** Stops the periodic save and saves once more. */
  stop(): Promise<void>
}

export interface TrustedClockStore {
  readFile(name: string): Promise<Uint8Array | undefined>
  writeDurably(name: string, bytes: Uint8Array): Promise<void>
}

export async function createTrustedClock(
  store: TrustedClockStore,
  wall: () => Millis,
  log: Pick<Logger, 'warn'>,
  monotonic: () => number = () => performance.now(),
): Promise<TrustedClock> {
  const bytes = await store.readFile(FILE)
  const parsed = bytes === undefined ? undefined : check(schema, decode(bytes, 64))
  const [signedBefore, ownBefore] = parsed?.success === true ? parsed.data : [0, 0]
  const corrections = createListeners()
  // These times are stored as offsets from the monotonic clock, so that they advance with it.
  let signed = signedBefore - monotonic()
  let own = wall() - monotonic()
  const plans = { offset: Number.NEGATIVE_INFINITY, until: 0 }
  /** The time saved by the previous run. It is ignored while it is more than MAX_UNSIGNED_LEAD_MS ahead of `signed`. */
  let saved: { readonly at: number; readonly offset: number } | undefined = {
    at: ownBefore,
    offset: ownBefore - monotonic(),
  }
  let newestSigned = 0
  let shown = 0

  const latest = (): Millis => {
    const [host, elapsed] = [wall(), monotonic()]
    if (saved !== undefined && saved.offset - signed <= MAX_UNSIGNED_LEAD_MS) {
      shown = Math.max(shown, saved.at)
      own = Math.max(own, saved.offset)
      saved = undefined
    }
    own = Math.max(own, host - elapsed)
    const running = Math.max(own, signed) + elapsed
    const planned = Math.min(plans.offset + elapsed, plans.until)
    shown = Math.max(shown, host, newestSigned, planned, running - host > MAX_WAIT_MS ? running : 0)
    return millis(Math.floor(shown))
  }
  const keep = async (): Promise<void> => {
    try {
      await store.writeDurably(FILE, encode([Math.max(0, Math.floor(signed + monotonic())), latest()]))
    } catch (error) {
      log.warn({ err: error }, 'failed to save the trusted time used for expiry checks')
    }
  }
  const timer = setInterval(() => void keep(), SAVE_INTERVAL_MS).unref()
  return Object.assign(latest, {
    signed(at: Millis, expires?: Millis) {
      newestSigned = Math.max(newestSigned, at)
      signed = Math.max(signed, at - monotonic())
      if (expires === undefined) return
      plans.offset = Math.max(plans.offset, at - monotonic())
      plans.until = Math.max(plans.until, expires + 1)
    },
    correct(to: Millis) {
      const before = latest()
      const offset = Math.max(to, newestSigned) - monotonic()
      saved = undefined
      shown = Math.min(shown, to)
      own = Math.min(own, offset)
      signed = Math.min(signed, offset)
      plans.offset = Math.min(plans.offset, offset)
      if (latest() >= before) return
      void keep()
      corrections.emit()
    },
    onCorrected: corrections.subscribe,
    keep,
    stop() {
      clearInterval(timer)
      return keep()
    },
  })
}

import type { Logger } from 'pino'
import * as z from 'zod'
import { check, decode, encode, fields, type Millis, millis } from '../../protocol/index.ts'

/**
 * The stored local time is ignored if it is this far past the last signed time. Otherwise a clock that was briefly set
 * to 2099 would expire every plan until then.
 */
const MAX_UNSIGNED_LEAD_MS = 366 * 86_400_000
/** How often the time is saved, and so how much of it a killed daemon can forget. */
const SAVE_INTERVAL_MS = 10 * 60_000
const FILE = 'time'
const schema = z.tuple([fields.time, fields.time])

/**
 * The time used for expiry checks. It is never earlier than a time known to have passed, even after a restart with a
 * clock that was set back or lost its battery. Known times are those of fully signed policies and plans, and past
 * readings of the host's clock. Use it only for expiry: what this node signs and records uses the normal clock.
 */
export interface TrustedClock {
  (): Millis
  /** Records the time of a statement that has enough operator signatures. */
  signed(at: Millis): void
  /** Saves the known times to disk. Never rejects. */
  keep(): Promise<void>
  /** Stops the periodic save and saves once more. */
  stop(): Promise<void>
}

export interface TrustedClockStore {
  readFile(name: string): Promise<Uint8Array | undefined>
  writeDurably(name: string, bytes: Uint8Array): Promise<void>
}

/** `clock` never goes back while the process runs (./clock.ts). Throws `corrupt`. */
export async function createTrustedClock(
  store: TrustedClockStore,
  clock: () => Millis,
  log: Pick<Logger, 'warn'>,
  monotonic: () => number = () => performance.now(),
): Promise<TrustedClock> {
  const bytes = await store.readFile(FILE)
  const parsed = bytes === undefined ? undefined : check(schema, decode(bytes, 64))
  const [signedBefore, ownBefore] = parsed?.success === true ? parsed.data : [0, 0]
  // Stored as offsets from the monotonic clock, so that the known times advance with it.
  let signed = signedBefore - monotonic()
  const own = ownBefore - monotonic()

  const latest = (): Millis => {
    const elapsed = monotonic()
    const known = Math.max(clock(), signed + elapsed)
    return millis(Math.floor(own - signed <= MAX_UNSIGNED_LEAD_MS ? Math.max(known, own + elapsed) : known))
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
    signed(at: Millis) {
      signed = Math.max(signed, at - monotonic())
    },
    keep,
    stop() {
      clearInterval(timer)
      return keep()
    },
  })
}

import type { Logger } from 'pino'
import * as z from 'zod'
import { check, decode, encode, fields, type Millis, millis } from '../../protocol/index.ts'

/** How far this host's own clock is believed to have been right beyond what operators have signed: one that stood in 2099 for a while must not shut out every plan until then. */
const BELIEVED = 366 * 86_400_000
/** How much of its own clock a host that is killed may forget. Milliseconds. */
const KEPT_EVERY = 10 * 60_000
const FILE = 'time'
const schema = z.tuple([fields.time, fields.time])

/**
 * The time by which it is judged whether something has expired: never earlier than any that is known to have come, also after a restart with a clock that was
 * set back or has lost its battery. Known are the times at which operators signed policies and plans, as many of them as the policy demands, and what this host's own clock has shown.
 * It goes on at the pace of the clock, and nothing else goes by it: what this node signs and records has the time of its clock.
 */
export interface Latest {
  (): Millis
  /** Operators have signed something at this time, and enough of them. */
  signed(at: Millis): void
  /** Has what is known on disk. Never rejects. */
  keep(): Promise<void>
  /** Keeps it for the last time. */
  stop(): Promise<void>
}

export interface LatestStore {
  readFile(name: string): Promise<Uint8Array | undefined>
  writeDurably(name: string, bytes: Uint8Array): Promise<void>
}

/** `clock` never goes back while the process runs (./clock.ts). Throws `corrupt`. */
export async function createLatest(
  store: LatestStore,
  clock: () => Millis,
  log: Pick<Logger, 'warn'>,
  monotonic: () => number = () => performance.now(),
): Promise<Latest> {
  const bytes = await store.readFile(FILE)
  const parsed = bytes === undefined ? undefined : check(schema, decode(bytes, 64))
  const [signedBefore, ownBefore] = parsed?.success === true ? parsed.data : [0, 0]
  // What was known at a moment of the monotonic clock, kept as the difference of the two: it ages with it.
  let signed = signedBefore - monotonic()
  const own = ownBefore - monotonic()

  const latest = (): Millis => {
    const elapsed = monotonic()
    const known = Math.max(clock(), signed + elapsed)
    return millis(Math.floor(own - signed <= BELIEVED ? Math.max(known, own + elapsed) : known))
  }
  const keep = async (): Promise<void> => {
    try {
      await store.writeDurably(FILE, encode([Math.max(0, Math.floor(signed + monotonic())), latest()]))
    } catch (error) {
      log.warn({ err: error }, 'the latest time that this node knows of could not be kept')
    }
  }
  const timer = setInterval(() => void keep(), KEPT_EVERY).unref()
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

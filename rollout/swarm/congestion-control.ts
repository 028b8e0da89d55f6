import { type Millis, millis } from '../../protocol/index.ts'

/** The congestion window at the start and after an idle period: under a second of data at LIMITS.lowestRate. */
const INITIAL_WINDOW_BYTES = 4 * 1024
/** The window never shrinks below this. */
const MIN_WINDOW_BYTES = 4 * 1024
/** Once the window reaches this size without long delays, pacing is switched off. */
const UNPACED_WINDOW_BYTES = 256 * 1024
/**
 * When to try switching pacing off. This helps on busy hosts, where senders wait long for flow-control credit. The
 * trial starts when `bytes` arrive within about TARGET_DELAY_MS. Pacing resumes unless the rate reaches `proof`
 * bytes/ms within `samples` measurements.
 */
const TRIAL = { bytes: 128 * 1024, samples: 4, proof: 750 } as const
/**
 * The target queueing delay, measured relative to the fastest delivery seen. It is kept short because membership probes
 * wait in the same queue.
 */
const TARGET_DELAY_MS = 250
/**
 * Raises the target queueing delay by `factor` times the median of how late recent timers fired. Otherwise a
 * CPU-starved host would mistake its own delays for congestion, and stay at the smallest congestion window, where each
 * byte costs the most CPU.
 */
const LATENESS = { samples: 5, factor: 8, mostMs: 2_000 } as const
/** The minimum credit granted to a sender (one packet), unless the sender asks for less. */
const QUANTUM_BYTES = 1_400
/**
 * How long a sender may leave its flow-control credit unused before other senders may be granted credit in its place.
 */
const SILENT_MS = 2_000
/** The link estimate is reset when nothing has arrived for this long. */
const IDLE_RESET_MS = 5_000
/** Pacing is switched on again if the download rate falls below this while more data is expected. */
const SLOW_BYTES_PER_SECOND = 128 * 1024
/** The length of one throughput measurement. */
const MEASURE_MS = 1_000

/** A sender that needs more credit. */
export interface CreditRequest<Id> {
  readonly id: Id
  /** When the sender began to wait for credit. The sender that has waited longest is served first. */
  readonly since: Millis
  readonly bytes: number
}

/**
 * Receiver-side congestion control: limits the bytes in flight from all senders so that they queue for at most
 * TARGET_DELAY_MS. A longer queue delays probes and handshakes by seconds, and starves senders until they seem dead.
 *
 * As in LEDBAT (RFC 6817) the congestion signal is delay, and Little's law gives the rate. A fast link is recognised
 * after 128 KiB, and pacing stops. The window grows by half per round trip instead of doubling as in TCP: a traffic
 * shaper's initial burst makes a link look fast, and slower growth limits the overshoot when the burst ends.
 */
export interface CongestionControl<Id> {
  /** Whether pacing is off, so that senders need no credit. */
  free(now: Millis): boolean
  /** Grants credit to waiting senders. Call `came` when the credited bytes arrive. */
  grant(now: Millis, wants: readonly CreditRequest<Id>[]): Map<Id, number>
  /** Records the arrival of bytes that `grant` allowed sender `id` to send. */
  came(now: Millis, id: Id, bytes: number): void
  /** Forgets a sender that is gone or has no outstanding requests. */
  settled(id: Id): void
  /** Records that bytes were received. `busy` says whether more are expected. */
  heard(now: Millis, bytes: number, busy: boolean): void
  /** Records how late a local timer fired, so that delays caused by a busy CPU are not blamed on the link. */
  woke(lateMs: number): void
}

interface Grant {
  readonly at: Millis
  /** The total number of bytes in flight just after the sender was given this credit. */
  readonly queue: number
  readonly bytes: number
  left: number
}

interface Sender {
  readonly grants: Grant[]
  heardAt: Millis
}

export function createCongestionControl<Id>(): CongestionControl<Id> {
  const senders = new Map<Id, Sender>()
  let window = INITIAL_WINDOW_BYTES
  let baseDelay = Number.POSITIVE_INFINITY
  let free = false
  /**
   * The number of throughput measurements left in the trial period without pacing (see TRIAL). 0 if the trial failed;
   * undefined if it passed or has not begun.
   */
  let trial: number | undefined
  let cameAt: Millis = millis(0)
  /** The time of the most recent flow-control grant for which all bytes have arrived. */
  let latest: Millis = millis(0)
  /** Like `latest`, but counts only grants whose bytes arrived within the target delay. */
  let latestInTime: Millis = millis(0)
  let recent = { bytes: 0, at: millis(0) }
  let sample = { since: millis(0), bytes: 0 }
  const lateness: number[] = Array(LATENESS.samples).fill(0)

  const restart = (): void => {
    window = INITIAL_WINDOW_BYTES
    baseDelay = Number.POSITIVE_INFINITY
    free = false
    if (trial !== undefined) trial = 0
  }
  const isSilent = (sender: Sender, now: Millis): boolean =>
    sender.grants.length > 0 && now - Math.max(sender.heardAt, sender.grants[0]!.at) >= SILENT_MS
  const bytesInFlight = (now: Millis): number => {
    let bytes = 0
    for (const sender of senders.values())
      if (!isSilent(sender, now)) for (const { left } of sender.grants) bytes += left
    return bytes
  }
  const adjustWindow = (now: Millis, { at, queue, bytes }: Grant): void => {
    const took = Math.max(1, now - at)
    baseDelay = Math.min(baseDelay, took)
    const usuallyLateMs = lateness.toSorted((a, b) => a - b)[LATENESS.samples >> 1]!
    const allowed = baseDelay + TARGET_DELAY_MS + Math.min(LATENESS.mostMs, LATENESS.factor * usuallyLateMs)
    const room = (queue / took) * allowed
    // The link delivers in order. So if data requested later has already arrived, this data was delayed at its sender
    // and not on the link.
    const isOvertaken = at < latest
    latest = millis(Math.max(latest, at))
    if (took <= allowed) latestInTime = millis(Math.max(latestInTime, at))
    if (took > allowed && at >= latestInTime) {
      if (!isOvertaken) window = Math.max(MIN_WINDOW_BYTES, window + Math.min(0, room - window) / 2)
    } else if (queue >= window / 2) window += bytes / 2 // Grow the window only if at least half was in use.
    if (window >= UNPACED_WINDOW_BYTES) trial = undefined
    else if (trial === undefined && recent.bytes >= TRIAL.bytes) trial = TRIAL.samples
    else return
    free = true
    sample = { since: now, bytes: 0 }
    senders.clear()
  }
  /** Switches pacing back on if the measured rate, in bytes per millisecond, is too low. */
  const checkRate = (rate: number): void => {
    if (rate >= TRIAL.proof) trial = undefined
    else if (rate * 1_000 < SLOW_BYTES_PER_SECOND) restart()
    else if (trial !== undefined && --trial === 0) free = false
  }
  const resetAfterIdle = (): void => {
    trial = undefined
    restart()
  }

  return {
    free(now) {
      if (free && now - cameAt > IDLE_RESET_MS) resetAfterIdle()
      return free
    },
    grant(now, wants) {
      const given = new Map<Id, number>()
      let queue = bytesInFlight(now)
      if (queue === 0 && now - cameAt > IDLE_RESET_MS) resetAfterIdle()
      const sending = [...senders].filter(([, { grants }]) => grants.length > 0).map(([id]) => id)
      const all = new Set([...sending, ...wants.filter(({ bytes }) => bytes > 0).map(({ id }) => id)])
      /** One sender's share of the window, so that a slow sender cannot take all of it. */
      const share = Math.max(QUANTUM_BYTES, window / all.size)
      for (const { id, bytes } of [...wants].sort((a, b) => a.since - b.since)) {
        const sender = senders.get(id) ?? { grants: [], heardAt: now }
        if (bytes <= 0 || isSilent(sender, now)) continue
        // Start with a single packet, to measure the base delay.
        const room = baseDelay === Number.POSITIVE_INFINITY ? QUANTUM_BYTES - queue : Math.floor(window - queue)
        if (Math.min(bytes, room) < Math.min(bytes, QUANTUM_BYTES)) break
        const own = sender.grants.reduce((sum, { left }) => sum + left, 0)
        const some = Math.min(bytes, room, Math.floor(share - own))
        // Skip tiny grants, since each grant costs a message. This avoids TCP's silly window syndrome (RFC 813).
        if (some < Math.min(bytes, Math.max(QUANTUM_BYTES, share / 3))) continue
        queue += some
        sender.grants.push({ at: now, queue, bytes: some, left: some })
        senders.set(id, sender)
        given.set(id, some)
      }
      return given
    },
    came(now, id, bytes) {
      cameAt = now
      recent = { bytes: bytes + recent.bytes * Math.exp((recent.at - now) / TARGET_DELAY_MS), at: now }
      const sender = senders.get(id)
      if (sender === undefined) return
      sender.heardAt = now
      for (let more = bytes; more > 0 && sender.grants.length > 0;) {
        const [oldest] = sender.grants as [Grant]
        const part = Math.min(more, oldest.left)
        more -= part
        oldest.left -= part
        if (oldest.left > 0) break
        sender.grants.shift()
        adjustWindow(now, oldest)
      }
    },
    woke(lateMs) {
      lateness.shift()
      lateness.push(lateMs)
    },
    settled: id => void senders.delete(id),
    heard(now, bytes, busy) {
      if (bytes > 0) cameAt = now
      sample.bytes += bytes
      if (!busy) sample = { since: now, bytes: 0 }
      if (now - sample.since < MEASURE_MS) return
      if (free) checkRate(sample.bytes / (now - sample.since))
      sample = { since: now, bytes: 0 }
    },
  }
}

import { type Millis, millis } from '../../protocol/index.ts'

/** The wall clock, for timestamps that are signed, stored or shown. It may go back, so it must not drive a timer. */
export const wallClock = (): Millis => millis(Date.now())

/**
 * Creates a steady clock, for state machines, timers and rate limits. It starts at the wall-clock time and follows
 * forward jumps (a suspend, a clock change), but never goes back. If the wall clock is set back, the steady clock stays
 * ahead from then on. It has sub-millisecond precision, for measuring round-trip times.
 */
export function createClock(
  wall: () => number = wallClock,
  monotonic: () => number = () => performance.now(),
): () => Millis {
  let offset = wall() - monotonic()
  return () => {
    offset = Math.max(offset, wall() - monotonic())
    return millis(monotonic() + offset)
  }
}

/** Rounds a clock down to whole milliseconds, which signed statements require. */
export const wholeMillis = (clock: () => Millis) => (): Millis => millis(Math.floor(clock()))

/**
 * Returns how far a steady clock is ahead of the wall clock. Add the result to a wall-clock time to convert it to
 * steady time. It is rounded to seconds, so that a converted time does not change from one call to the next.
 */
export function leadMs(steady: () => Millis, wall: () => Millis = wallClock): number {
  return Math.max(0, Math.round((steady() - wall()) / 1_000) * 1_000)
}

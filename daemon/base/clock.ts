import { type Millis, millis } from '../../protocol/index.ts'

/**
 * A wall clock that never goes back, for state machines and timers. It follows forward jumps (a suspend, a clock
 * change). After a backward jump it runs on the monotonic clock until the wall clock catches up. It has fractions of a
 * millisecond, for round-trip times; use `wholeMillis` for values that are stored.
 */
export function createClock(
  wall: () => number = Date.now,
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

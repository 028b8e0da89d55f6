import type { Random } from '../../../../protocol/index.ts'

/** Restart delays in milliseconds. They double from `first` to `last`, and reset after a run of `settledAfter`. */
export const RESTART_MS = { first: 200, last: 30_000, settledAfter: 10_000 } as const

/**
 * The delay after `failures` consecutive failures (from 1): between half and all of the doubled delay, so that hosts
 * that fail together do not restart together ("equal jitter", M. Brooker, Exponential Backoff And Jitter, 2015).
 */
export function restartDelay(failures: number, random: Random): number {
  const full = Math.min(RESTART_MS.last, RESTART_MS.first * 2 ** Math.min(failures - 1, 16))
  return full / 2 + random.int(full / 2 + 1)
}

/** The count of consecutive failures after a run that lasted `ranFor` milliseconds. */
export const failuresAfter = (failures: number, ranFor: number): number =>
  ranFor >= RESTART_MS.settledAfter ? 1 : failures + 1

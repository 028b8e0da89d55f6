import { setFlagsFromString } from 'node:v8'
import { favourSpeed } from './v8-flags.ts'

const LARGE_FLEET = 256

let isLarge = false

/** Whether V8 has been tuned for short GC pauses instead of a small heap. The tuning lasts until the daemon stops. */
export const isTunedForLargeFleet = (): boolean => isLarge

/**
 * Re-enables V8's incremental garbage collection and compilers in a large fleet. The daemon's default flags save memory
 * with frequent stop-the-world collections, which take hundreds of milliseconds with thousands of members.
 */
export function tuneForFleetOf(members: number): void {
  if (isLarge || members <= LARGE_FLEET) return
  isLarge = true
  setFlagsFromString('--parallel-scavenge')
  favourSpeed()
}

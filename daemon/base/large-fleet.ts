import { setFlagsFromString } from 'node:v8'
import { keepCompilingPromptly } from './late-compiling.ts'

const LARGE_FLEET = 256

let isLarge = false

/** Whether V8 has been told to prefer short pauses to a small heap. It stays so until the daemon stops. */
export const isTunedForLargeFleet = (): boolean => isLarge

/**
 * The daemon's V8 flags save memory with frequent full collections that stop everything. With thousands of members on
 * the heap each takes hundreds of milliseconds, so a large fleet gets V8's incremental collections and compilers back.
 */
export function tuneForFleetOf(members: number): void {
  if (isLarge || members <= LARGE_FLEET) return
  isLarge = true
  setFlagsFromString('--no-optimize-for-size')
  setFlagsFromString('--sparkplug')
  setFlagsFromString('--parallel-scavenge')
  keepCompilingPromptly()
}

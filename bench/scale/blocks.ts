// Reads the event loop stalls that probe.cjs logs.
import { join } from 'node:path'
import type { Daemon } from '../../test/support/daemons.ts'

/** The variable that loads the probe into a daemon. */
export const PROBE = `NODE_OPTIONS=--require ${JSON.stringify(join(import.meta.dirname, 'probe.cjs'))}`

/** Returns the CPU time, in milliseconds, of each event loop stall that the daemon logged after `since`. */
export function blocksOf(daemon: Daemon, kind: 'loading' | 'blocked', since: number): number[] {
  return [...daemon.log().matchAll(new RegExp(`^${kind} (\\d+) ([\\d.]+)$`, 'gm'))]
    .filter(([, at]) => Number(at) >= since)
    .map(([, , ms]) => Number(ms))
}

export function longestBlock(...args: Parameters<typeof blocksOf>): number {
  return Math.max(0, ...blocksOf(...args))
}

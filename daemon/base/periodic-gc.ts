import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import { isTunedForLargeFleet } from './large-fleet.ts'

/** The interval between forced garbage collections. V8 collects only on allocation, which is rare in an idle daemon. */
const INTERVAL_MS = 300_000
/** The delay before the first collection. It is short, because startup leaves more garbage than hours of idling. */
const FIRST_DELAY_MS = INTERVAL_MS / 5

export interface PeriodicGc {
  /** The number of collections forced so far. */
  collections(): number
  /** Heap bytes in use right after the last collection. Undefined before the first. */
  heapAfter(): number | undefined
  stop(): void
}

/** Collects garbage periodically and on SIGUSR2, and records the remaining heap size, which is what reveals a leak. */
export function startPeriodicGc(gc = collectGarbage): PeriodicGc {
  let collections = 0
  let heapAfter: number | undefined
  const collect = (): void => {
    // Compact the heap only in forced collections. Compaction is slow, and V8 collects often during image transfers.
    setFlagsFromString('--compact-on-every-full-gc')
    gc()
    setFlagsFromString('--no-compact-on-every-full-gc')
    collections += 1
    heapAfter = process.memoryUsage().heapUsed
  }
  // Skip forced collections in a large fleet. Each would pause the daemon for a second, and gossip allocates enough
  // that V8 collects on its own.
  const collectIfSmall = (): void => {
    if (!isTunedForLargeFleet()) collect()
  }
  const interval = setInterval(collectIfSmall, INTERVAL_MS).unref()
  const first = setTimeout(collectIfSmall, FIRST_DELAY_MS).unref()
  process.on('SIGUSR2', collect)
  return {
    collections: () => collections,
    heapAfter: () => heapAfter,
    stop() {
      clearInterval(interval)
      clearTimeout(first)
      process.off('SIGUSR2', collect)
    },
  }
}

/**
 * Equivalent to `gc()` under `node --expose-gc`. It creates a new VM context each time, because a cached one would hold
 * more memory than a collection frees.
 */
function collectGarbage(): void {
  setFlagsFromString('--expose-gc')
  const gc: () => void = runInNewContext('gc')
  gc()
}

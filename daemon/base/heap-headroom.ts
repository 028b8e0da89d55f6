import { setFlagsFromString } from 'node:v8'

/** How much the heap may grow after a full garbage collection before the next one starts. */
const GROWTH_PERCENT = 100
/**
 * How long the extra heap growth is allowed. This is long enough for a fast transfer to allocate its buffers, and a
 * slow transfer needs few buffers anyway.
 */
const DURATION_MS = 10_000

let timer: NodeJS.Timeout | undefined

/**
 * Makes V8 collect less often for a while. The daemon's V8 flags keep the heap small, so the buffers that a transfer
 * allocates at its start would trigger a series of full collections that free nothing.
 */
export function allowHeapGrowth(): void {
  setFlagsFromString(`--heap-growing-percent=${GROWTH_PERCENT}`)
  clearTimeout(timer)
  // 0 restores V8's default.
  timer = setTimeout(() => setFlagsFromString('--heap-growing-percent=0'), DURATION_MS).unref()
}

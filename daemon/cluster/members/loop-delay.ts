import { monitorEventLoopDelay } from 'node:perf_hooks'

/**
 * Sampling interval, half of MIN_STALL_MS. Each sample wakes the CPU: 50 ms costs an idle daemon about 0.07% of a core,
 * and Node's default of 10 ms 0.24%.
 */
const SAMPLE_MS = 125
/** Shorter delays are not reported. */
const MIN_STALL_MS = 250

/**
 * Measures event loop stalls. `monitorEventLoopDelay` sees every stall, whereas the lateness of an ordinary timer would
 * show only those that overlap its deadline.
 */
export interface LoopDelay {
  /** The longest stall since the last one reported, in milliseconds; 0 if none reached MIN_STALL_MS. */
  worst(): number
  stop(): void
}

export function watchLoopDelay(): LoopDelay {
  const histogram = monitorEventLoopDelay({ resolution: SAMPLE_MS })
  histogram.enable()
  return {
    worst() {
      // The histogram records the time between two samples, in nanoseconds.
      const worst = histogram.max / 1e6 - SAMPLE_MS
      if (worst < MIN_STALL_MS) return 0
      // Reset only after a stall: the histogram is blind until it has taken two new samples.
      histogram.reset()
      return worst
    },
    stop: () => void histogram.disable(),
  }
}

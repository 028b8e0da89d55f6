import { monitorEventLoopDelay, performance } from 'node:perf_hooks'

/** Sampling interval, half of MIN_STALL_MS. */
const SAMPLE_MS = 125
/** The shortest event loop delay that is reported as a stall. */
const MIN_STALL_MS = 250
/** Delay sampling starts when the event loop was busy for this long between two calls to `worst`. */
const BUSY_MS = 100
/** How long sampling continues after the event loop was last busy. */
const SAMPLING_MS = 10_000

/**
 * Measures event loop stalls in two ways. Checking how late a timer fires detects the stalls that could make a probe
 * time out. `monitorEventLoopDelay` detects all stalls, but would double an idle daemon's wake-ups, so it runs only
 * while the loop is busy.
 */
export interface LoopDelay {
  /**
   * Returns the longest event loop stall since the last reported stall, in milliseconds, or 0 if none reached
   * MIN_STALL_MS. Call this from a timer, with `lateMs` set to how late that timer fired.
   */
  worst(lateMs: number): number
  stop(): void
}

export function watchLoopDelay(): LoopDelay {
  let histogram: ReturnType<typeof monitorEventLoopDelay> | undefined
  let activeMs = 0
  let busyAt = 0
  let isStopped = false

  const stopSampling = (): void => {
    histogram?.disable()
    histogram = undefined
  }
  const sampleWhileBusy = (): void => {
    const now = performance.now()
    const before = activeMs
    activeMs = now - performance.nodeTiming.idleTime
    if (activeMs - before >= BUSY_MS) busyAt = now
    if (isStopped || now - busyAt > SAMPLING_MS) stopSampling()
    else if (histogram === undefined) {
      // Create a new histogram, because re-enabling the old one would record the whole disabled period as a delay.
      histogram = monitorEventLoopDelay({ resolution: SAMPLE_MS })
      histogram.enable()
    }
  }

  return {
    worst(lateMs) {
      // The histogram records the time between two samples, in nanoseconds.
      const worst = Math.max(lateMs, histogram === undefined ? 0 : histogram.max / 1e6 - SAMPLE_MS)
      sampleWhileBusy()
      if (worst < MIN_STALL_MS) return 0
      // Reset only after a stall, because a reset histogram detects nothing until it has taken two new samples.
      histogram?.reset()
      return worst
    },
    stop() {
      isStopped = true
      stopSampling()
    },
  }
}

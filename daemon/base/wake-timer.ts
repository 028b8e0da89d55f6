/**
 * The maximum timer delay. Delays are capped because setTimeout fires at once for more than 24 days, and because the
 * clock may jump. A state machine that is woken early sets the timer again.
 */
const MAX_DELAY_MS = 60 * 60_000

/** The timer behind a state machine's `wakeAt` effect. */
export interface WakeTimer {
  /** Schedules a wake-up, replacing any pending one. `at` is a time on the timer's `now` clock. */
  set(at: number): void
  cancel(): void
}

/** Creates a timer that calls `wake`. With `unref`, the timer does not keep the process alive. */
export function createWakeTimer(now: () => number, wake: () => void, { unref = false } = {}): WakeTimer {
  let timer: NodeJS.Timeout | undefined
  return {
    set(at) {
      clearTimeout(timer)
      timer = setTimeout(wake, Math.min(MAX_DELAY_MS, Math.max(0, at - now())))
      if (unref) timer.unref()
    },
    cancel: () => clearTimeout(timer),
  }
}

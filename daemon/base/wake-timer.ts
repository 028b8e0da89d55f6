/**
 * setTimeout fires at once for delays over 24 days, and the clock may jump. A machine woken early sets the timer again.
 */
const MAX_DELAY_MS = 60 * 60_000

/** The timer behind a state machine's `wakeAt` effect. */
export interface WakeTimer {
  /** Replaces the earlier time. `at` is on the clock that the timer was given. */
  set(at: number): void
  cancel(): void
}

/** With `unref`, the timer does not keep the process alive. */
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

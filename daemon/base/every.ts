/** Added to each delay, because a timer can fire a millisecond early. */
const SLACK_MS = 1

export const untilNextSecondMs = (): number => 1_000 - (Date.now() % 1_000) + SLACK_MS

/**
 * Like an unref'd `setInterval`, but aligned to whole seconds of the wall clock. The failure detector is aligned the
 * same way, so an idle daemon wakes only once for all timers. Returns a function that cancels the interval.
 */
export function everySeconds(seconds: number, work: () => void): () => void {
  const schedule = (): NodeJS.Timeout => setTimeout(run, (seconds - 1) * 1_000 + untilNextSecondMs()).unref()
  const run = (): void => {
    timer = schedule()
    work()
  }
  let timer = schedule()
  return () => clearTimeout(timer)
}

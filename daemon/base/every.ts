/** A timer can fire a millisecond early. */
const SLACK_MS = 1

export const untilNextSecondMs = (): number => 1_000 - (Date.now() % 1_000) + SLACK_MS

/**
 * Like an unreferenced `setInterval` for a whole number of seconds, but the calls come on whole seconds of the wall
 * clock. So do the failure detector's rounds, and an idle daemon wakes once for all of them. Returns a function that
 * stops the calls.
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

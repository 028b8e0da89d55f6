/**
 * Polls `probe` until it returns a value other than undefined or false, and returns that value. After `seconds`, throws
 * an error that includes `what` and the last value seen. The timeout exists to end a broken run, not to check
 * performance. Unless `everyMs` is set, the pause between probes grows to the duration of one probe, so that polling
 * with fleetctl does not occupy a whole core.
 */
export async function eventually<T>(
  what: string,
  probe: () => Promise<T | undefined | false> | T | undefined | false,
  { seconds = 90, everyMs, seen }: { seconds?: number; everyMs?: number; seen?: () => unknown } = {},
): Promise<T> {
  const began = performance.now()
  let lastError: unknown
  for (;;) {
    const probedAt = performance.now()
    try {
      const value = await probe()
      if (value !== undefined && value !== false) return value
    } catch (error) {
      lastError = error
    }
    const now = performance.now()
    if (now - began > seconds * 1000) {
      const saw = seen === undefined ? '' : `; last seen: ${JSON.stringify(seen())}`
      throw new Error(
        `waited ${seconds} s for ${what}${saw}${lastError === undefined ? '' : `; last error: ${lastError}`}`,
      )
    }
    const restMs = everyMs ?? Math.max(50, Math.min(now - probedAt, (now - began) / 10))
    await new Promise(resolve => setTimeout(resolve, restMs))
  }
}

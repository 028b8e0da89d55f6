/**
 * Polls `probe` until it returns something other than undefined or false, and returns that. After `seconds` it fails
 * with the condition and the last value seen. The timeout ends a broken run and is not a performance check. Unless
 * `everyMs` is set, the pause between probes grows to the duration of one probe, so that polling with fleetctl does not
 * occupy a whole core.
 */
export async function eventually<T>(
  what: string,
  probe: () => Promise<T | undefined | false> | T | undefined | false,
  { seconds = 30, everyMs, seen }: { seconds?: number; everyMs?: number; seen?: () => unknown } = {},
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

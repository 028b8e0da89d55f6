/**
 * Polls `probe` until it gives something other than undefined or false, and returns that. Fails after `seconds`, saying
 * what was waited for and what was last seen: the bound is there to end a broken run, never to time a good one.
 * Unless `everyMs` is given, a long wait rests for as long as a probe takes, so that running fleetctl does not use a core.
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

import * as z from 'zod'
import { durationAmbiguity, parseDuration } from '../input/duration.ts'

const DAY_MS = 86_400_000

/** A duration as text. A bare number is rejected, because it could mean seconds or milliseconds. */
export const timeText = z.string({
  error: ({ input }) => (typeof input === 'number' ? durationAmbiguity(String(input)) : undefined),
})

function parseBetween(leastMs: number, mostMs: number, expected: string) {
  return (text: string, context: z.RefinementCtx): number => {
    const value = parseDuration(text)
    if (value !== undefined && value >= leastMs && value <= mostMs) return value
    context.addIssue({ code: 'custom', message: durationAmbiguity(text) ?? `expected ${expected}` })
    return z.NEVER
  }
}

const between = (leastMs: number, mostMs: number, range: string) =>
  timeText.transform(parseBetween(leastMs, mostMs, `a length of time from ${range}`))

/** Parses a duration such as `500ms` or `1h30m` into milliseconds. Accepts 10 ms to 24 h. */
export const duration = between(10, DAY_MS, '10ms to 24h, such as 500ms, 10s or 2m')

/** Like `duration`, up to two years. */
export const longDuration = (leastMs: number) =>
  between(leastMs, 730 * DAY_MS, `${leastMs / 1_000}s to 730d, such as 30m, 12h or 30d`)

const parseDelay = parseBetween(1_000, DAY_MS, 'never, or a length of time from 1s to 24h, such as 30s or 5m')

export const delayOrNever = timeText.transform((text, context) =>
  text.trim().toLowerCase() === 'never' ? ('never' as const) : parseDelay(text, context),
)

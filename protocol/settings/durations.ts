import ms from 'ms'
import * as z from 'zod'

const MIN_MS = 10
const MAX_MS = ms('24h')

/** A bare number could mean seconds or milliseconds. */
export const timeText = z.string({
  error: ({ input }) =>
    typeof input === 'number' ? `expected a length of time with its unit, such as ${input}s` : undefined,
})

/** A length of time in text, `500ms` or `2m`, as milliseconds: 10 ms to 24 h. */
export const duration = timeText.transform((text, context) => {
  const value = /^\d+(\.\d+)?(ms|s|m|h|d)$/.test(text) ? ms(text as ms.StringValue) : undefined
  if (value === undefined || value < MIN_MS || value > MAX_MS) {
    context.addIssue({
      code: 'custom',
      message: `expected a length of time from 10ms to 24h, such as 500ms, 10s or 2m`,
    })
    return z.NEVER
  }
  return value
})

/** Like `duration`, up to two years. */
export const longDuration = (least: number) =>
  timeText.transform((text, context) => {
    const value = /^\d+(\.\d+)?(ms|s|m|h|d|w)$/.test(text) ? ms(text as ms.StringValue) : undefined
    if (value === undefined || value < least || value > ms('730d')) {
      context.addIssue({
        code: 'custom',
        message: `expected a length of time from ${ms(least)} to 730d, such as 30m, 12h or 30d`,
      })
      return z.NEVER
    }
    return value
  })

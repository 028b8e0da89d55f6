import { LIMITS } from '../../protocol/index.ts'

export type Redact = (text: string) => string

/** How much context is needed on each side of an excerpt to redact a secret that crosses the excerpt's boundary. */
export const SECRET_CONTEXT_BYTES = 2 * LIMITS.secretValue

export interface Excerpt {
  readonly before: string
  readonly text: string
  readonly after: string
}

/** Redacts an excerpt. `before` and `after` are used only to catch secrets that cross the boundaries of `text`. */
export function redactExcerpt({ before, text, after }: Excerpt, redact: Redact): string {
  const raw = before + text + after
  const whole = redact(raw)
  if (whole === raw) return text
  const from = commonPrefixLength(whole, redact(before))
  const to = after === '' ? whole.length : commonPrefixLength(whole, redact(before + text))
  return whole.slice(from, to)
}

/** Returns the last `length` characters of `text`, with secrets redacted even if they begin before the cut. */
export function redactEnd(text: string, length: number, redact: Redact): string {
  const cut = Math.max(0, text.length - length)
  return redactExcerpt({ before: text.slice(0, cut), text: text.slice(cut), after: '' }, redact).slice(-length)
}

function commonPrefixLength(a: string, b: string): number {
  if (a.startsWith(b)) return b.length
  let length = 0
  while (length < a.length && a.charCodeAt(length) === b.charCodeAt(length)) length++
  return length
}

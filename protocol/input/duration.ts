const UNITS: readonly (readonly [name: RegExp, ms: number])[] = [
  [/^(ms|msecs?|milliseconds?)$/i, 1],
  [/^(s|secs?|seconds?)$/i, 1_000],
  // Accept only a lower-case m for minutes, because M could mean months.
  [/^m$/, 60_000],
  [/^(mins?|minutes?)$/i, 60_000],
  [/^(h|hrs?|hours?)$/i, 3_600_000],
  [/^(d|days?)$/i, 86_400_000],
  [/^(w|weeks?)$/i, 604_800_000],
]
const PART = /(\d+(?:\.\d+)?|\.\d+)\s*([a-z]+)\s*/giy

/**
 * Parses `500ms`, `1.5h`, `1h30m` or `2 days` into milliseconds. A unit is required, except for `0`. Returns undefined
 * for invalid input.
 */
export function parseDuration(given: string): number | undefined {
  const total = Math.round(exactMs(given))
  return Number.isSafeInteger(total) ? total : undefined
}

/** Returns a warning if `parseDuration` would round away a fraction of a millisecond, and undefined otherwise. */
export function durationRounding(given: string): string | undefined {
  const [exact, rounded] = [exactMs(given), parseDuration(given)]
  // Allow for floating-point error: 1.1s does not come out as exactly 1100 ms.
  const isExact = rounded === undefined || Math.abs(exact - rounded) <= exact * 1e-12
  return isExact ? undefined : `${given.trim()} is rounded to ${rounded}ms`
}

function exactMs(given: string): number {
  const text = given.trim()
  if (text === '0') return 0
  const parts = [...text.matchAll(PART)]
  if (parts.length === 0 || parts.map(([part]) => part).join('') !== text) return Number.NaN
  const unitMs = (unit: string): number => UNITS.find(([name]) => name.test(unit))?.[1] ?? Number.NaN
  return parts.reduce((sum, [, count, unit]) => sum + Number(count) * unitMs(unit!), 0)
}

/** Returns an error hint if the text is an ambiguous duration, and undefined otherwise. */
export function durationAmbiguity(given: string): string | undefined {
  const text = given.trim()
  if (parseDuration(text) !== undefined) return undefined
  if (/^\d{1,15}(\.\d{1,9})?$/.test(text)) return `expected a length of time with its unit, such as ${text}s`
  if (/\d$/.test(text) && parseDuration(`${text}s`) !== undefined)
    return 'expected a length of time with a unit after every number, such as 1h30m'
  if (parseDuration(text.replaceAll('M', 'm')) !== undefined)
    return 'expected a length of time with m for minutes or d for days; a capital M could mean months, so it is not accepted'
  if (parseDuration(text.replace(',', '.')) !== undefined)
    return 'expected a length of time without a comma, such as 1.5h or 1500ms'
  return undefined
}

/** Formats milliseconds in the largest unit that divides them exactly, in a form that `parseDuration` accepts. */
export function formatDuration(ms: number): string {
  const unit = ['d', 'h', 'm', 's'].find(name => ms % exactMs(`1${name}`) === 0) ?? 'ms'
  return `${ms / exactMs(`1${unit}`)}${unit}`
}

/** Formats a duration in its two largest units: `45s`, `3h 20m`. */
export function span(ms: number): string {
  if (ms < 1_000) return `${ms}ms`
  const seconds = Math.round(ms / 1_000)
  const parts = [
    [Math.floor(seconds / 86_400), 'd'],
    [Math.floor(seconds / 3_600) % 24, 'h'],
    [Math.floor(seconds / 60) % 60, 'm'],
    [seconds % 60, 's'],
  ] as const
  const first = parts.findIndex(([count]) => count > 0)
  return parts
    .slice(first, first + 2)
    .filter(([count]) => count > 0)
    .map(([count, unit]) => `${count}${unit}`)
    .join(' ')
}

import { FleetError } from '../errors.ts'

/**
 * Limit on the total RE2 instructions of one filter. With values of LIMITS.tagValue bytes, matching then takes tens of
 * milliseconds at worst.
 */
const MAX_PROGRAM = 500

// The limit on a filter's estimated compile cost, in units of about 1.5 µs (re2js 2.10). The cost is estimated
// beforehand because compiling cannot be interrupted, and can take a quarter of a second for a 256-character pattern.
const MAX_EFFORT = 10_000
const BASE_EFFORT = 20
/** The compile cost of a class such as `\pL`. Its hundreds of ranges are merged once and copied per repetition. */
const UNICODE_CLASS = { once: 200, repeated: 20 } as const
/** The compile cost of a wide case-insensitive range, which RE2 case-folds character by character. */
const WIDE_RANGE = 3_000
/**
 * Finds repeat counts such as `{3}`. It also matches escape sequences, so that their braces are not mistaken for
 * counts: `\x{2019}` is a single character, whereas `\\x{2019}` ends in a repeat count.
 */
const ESCAPE_OR_COUNT = /\\x\{\d+\}|\\.|\{(\d+)(?:,(\d+))?,?\}/g

/** Tests whether a pattern matches a whole value. */
export type Matcher = (pattern: string, value: string) => boolean

/**
 * Compiles a filter's patterns, each of at most `longest` characters. They are untrusted, so their size is bounded and
 * they run on RE2, which takes linear time (Cox, "Regular expression matching can be simple and fast"). Throws
 * `bad-input` for an invalid or oversized pattern.
 */
export async function matcherOf(patterns: readonly string[], longest: number): Promise<Matcher> {
  if (patterns.length === 0) return () => true
  const distinct = new Set(patterns)
  let effort = 0
  for (const pattern of distinct) {
    if (pattern.length > longest)
      throw new FleetError('bad-input', `pattern is too long: ${pattern.length} characters, at most ${longest} allowed`)
    effort += effortOf(pattern)
  }
  if (effort > MAX_EFFORT) throw tooLarge()
  // Loaded lazily, since most daemons never see a pattern.
  const { RE2JS } = await import('re2js')
  const compiled = new Map<string, { matches(value: string): boolean }>()
  let size = 0
  for (const pattern of distinct) {
    try {
      const expression = RE2JS.compile(pattern)
      size += expression.programSize()
      compiled.set(pattern, expression)
    } catch (cause) {
      throw new FleetError(
        'bad-input',
        `invalid regular expression ${JSON.stringify(pattern)} (use RE2 syntax, without look-around or back-references): ${(cause as Error).message}`,
        { cause },
      )
    }
    if (size > MAX_PROGRAM) throw tooLarge()
  }
  return (pattern, value) => compiled.get(pattern)!.matches(value)
}

/**
 * Returns an upper estimate of a pattern's compile cost. A repeat count after a group is assumed to repeat the whole
 * pattern up to that point.
 */
function effortOf(pattern: string): number {
  const classes = pattern.match(/\\p/gi)?.length ?? 0
  const fromFirstClass = pattern.replace(/^[^[]*/, '')
  const wideRanges = /\(\?[a-z-]*i/i.test(pattern) ? (fromFirstClass.match(/-(\\x\{|[^\0-\u07ff])/g)?.length ?? 0) : 0
  let steps = 0
  let at = 0
  for (const { 0: text, 1: least, 2: most, index } of pattern.matchAll(ESCAPE_OR_COUNT)) {
    if (least === undefined) continue
    const times = Math.max(1, Number(most ?? least))
    steps += index - at
    // Treat `\E` like the end of a group, because an empty `\Q\E` may stand between a group and its repeat count.
    steps = /(\)|\\E)$/.test(pattern.slice(0, index)) ? steps * times : steps + times
    at = index + text.length
  }
  steps += pattern.length - at
  const repeated = classes > 0 ? steps * UNICODE_CLASS.repeated : steps
  return BASE_EFFORT + repeated + classes * UNICODE_CLASS.once + wideRanges * WIDE_RANGE
}

const tooLarge = (): FleetError =>
  new FleetError(
    'bad-input',
    'the combined patterns are too large; use fewer or shorter patterns, or smaller repeat counts',
  )

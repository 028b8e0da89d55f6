import { FleetError } from '../../../protocol/index.ts'

/** Instructions that the patterns of one filter may have together: with values of LIMITS.tagValue bytes matching takes some tens of milliseconds at the very worst. */
const MAX_PROGRAM = 500

// What compiling takes, in steps of some 1.5 µs, as measured with re2js 2.10. It can neither be interrupted nor told a limit, and 256
// characters can make it take a quarter of a second.
const MAX_EFFORT = 10_000
const A_PATTERN = 20
/** `\pL` and its like are hundreds of ranges, which are merged where it stands and copied where it is repeated. */
const UNICODE_CLASS = { once: 200, repeated: 20 } as const
/** Where case is ignored, each character of a range is looked up. */
const WIDE_RANGE = 3_000
/** `\x{2019}` is a character, and `\\x{2019}` a count. */
const ESCAPE_OR_COUNT = /\\x\{\d+\}|\\.|\{(\d+)(?:,(\d+))?,?\}/g

/** Tells whether a pattern matches a whole value. */
export type Matcher = (pattern: string, value: string) => boolean

/**
 * Makes the regular expressions of one filter ready, each of `longest` characters at most. They come from outside, so they run on RE2's algorithm,
 * whose time is linear in the value (Cox, "Regular expression matching can be simple and fast"), and their size is bounded. Throws `bad-input`
 * saying what does not do.
 */
export async function matcherOf(patterns: readonly string[], longest: number): Promise<Matcher> {
  if (patterns.length === 0) return () => true
  const distinct = new Set(patterns)
  let effort = 0
  for (const pattern of distinct) {
    if (pattern.length > longest)
      throw new FleetError('bad-input', `a pattern has at most ${longest} characters, not ${pattern.length}`)
    effort += effortOf(pattern)
  }
  if (effort > MAX_EFFORT) throw tooLarge()
  // Loaded only where somebody filters.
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
        `${JSON.stringify(pattern)} is not a regular expression that can be used here (RE2's syntax, without look-around and back-references): ${(cause as Error).message}`,
        { cause },
      )
    }
    if (size > MAX_PROGRAM) throw tooLarge()
  }
  return (pattern, value) => compiled.get(pattern)!.matches(value)
}

/** From its text alone, and rather too much than too little: a count behind a group is taken to repeat all that stands before it. */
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
    // An empty quotation, \Q\E, may stand between a group and its count.
    steps = /(\)|\\E)$/.test(pattern.slice(0, index)) ? steps * times : steps + times
    at = index + text.length
  }
  steps += pattern.length - at
  const repeated = classes > 0 ? steps * UNICODE_CLASS.repeated : steps
  return A_PATTERN + repeated + classes * UNICODE_CLASS.once + wideRanges * WIDE_RANGE
}

const tooLarge = (): FleetError =>
  new FleetError(
    'bad-input',
    'the patterns are too large together; use fewer and shorter ones, and smaller counts of repetition',
  )

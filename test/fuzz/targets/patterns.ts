import { LIMITS } from '../../../protocol/index.ts'
import { matcherOf } from '../../../protocol/patterns/index.ts'
import { Broken, type Target } from '../target.ts'

/** Tag values of up to the maximum length, chosen to slow down a backtracking matcher. */
const VALUES = ['a'.repeat(LIMITS.tagValue), `${'ab'.repeat(LIMITS.tagValue / 2 - 1)}c`, '', 'web-1.example']

/** Fuzzes the tag patterns in another member's query. The input has up to eight patterns, one per line. */
export const tagPatterns: Target = {
  name: 'tag-patterns',
  maxBytes: LIMITS.tagPatterns * (LIMITS.tagPattern + 2),
  refusals: ['bad-input'],
  seeds: () =>
    [
      'web.*',
      '(a+)+$',
      '(a|aa)*b',
      '(.*)(.*)(.*)(.*)(.*)(.*)c',
      '((a{1,10}){1,10}){1,10}',
      'a{1000}',
      '.{1000}'.repeat(36),
      '(?i)[B-\u{1e900}B-\\x{1e900}]',
      '^\\pL{400}$',
      '(?i)[[:alpha:]]+\\pL\\x{10ffff}',
      '(?P<name>a)(?:b)|\\Qa.b\\E',
      '[^\\d\\s]*\\bweb\\b',
      '(?=a)\\1',
      `${'('.repeat(128)}${')'.repeat(128)}`,
      'a*\na?\n(ab)*c\n.{0,40}\n\\w+\n[a-c]+\nx|y|z\n^$',
    ].map(text => Buffer.from(text)),
  async run(input) {
    const patterns = Buffer.from(input).toString().split('\n').slice(0, LIMITS.tagPatterns)
    const matches = await matcherOf(patterns, LIMITS.tagPattern)
    return patterns.map(pattern => VALUES.map(value => matches(pattern, value)))
  },
  verify(matched: boolean[][]) {
    for (const [pattern, answers] of matched.entries())
      if (answers.some(answer => typeof answer !== 'boolean')) throw new Broken(`pattern ${pattern} gave no answer`)
  },
}

import { expect, test, vi } from 'vitest'
import { matcherOf } from '../../../../cli/images/build/selection.ts'

// No pattern is known that the library backtracks on for long, but it does not rule that out.
vi.mock('ignore', () => {
  const ignores = (): never => {
    for (;;);
  }
  return { default: () => ({ add: () => ({ ignores }) }) }
})

test('rejects a pattern that takes too long to match', () => {
  expect(() => matcherOf(['*a*a*a*a*b'])('aaaa')).toThrow('takes too long')
})

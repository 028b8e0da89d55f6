import { describe } from 'vitest'
import { lacks } from '../../../support/needs.ts'
import { CHROMIUM } from './support.ts'

/** Like `describe`, but skips the suite if Chromium is not installed. */
export function describeInBrowser(what: string, tests: () => void): void {
  describe.skipIf(lacks(CHROMIUM))(what, tests)
}

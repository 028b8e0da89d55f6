import { describe } from 'vitest'
import { lacks } from '../../../support/needs.ts'
import { CHROMIUM } from './support.ts'

/** `describe`, for tests that need a browser. */
export function describeInBrowser(what: string, tests: () => void): void {
  describe.skipIf(lacks(CHROMIUM))(what, tests)
}

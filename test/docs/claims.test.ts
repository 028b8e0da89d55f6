import { readFileSync } from 'node:fs'
import { expect, test } from 'vitest'
import { CLAIMS } from '../claims.ts'
import { CI_FILES, SLOW_FILES } from '../parts.ts'

const README = readFileSync(new URL('../../README.md', import.meta.url), 'utf8').replace(/\s+/g, ' ')

test('the README makes each listed claim', () => {
  expect(Object.keys(CLAIMS).filter(claim => !README.includes(claim))).toEqual([])
})

test('each file that CI is to run exists, since vitest ignores one that was renamed', () => {
  expect(CI_FILES.filter(file => !SLOW_FILES.includes(file))).toEqual([])
})

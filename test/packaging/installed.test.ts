import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { isInstalled } from '../../build.mjs'

const LOCKED = { '': { version: '0' }, a: { version: '2' }, b: { version: '1' }, c: { version: '1', optional: true } }

test.each([
  ['nothing', false, undefined],
  ['an older version', false, { a: { version: '1' }, b: { version: '1' } }],
  ['a package too few', false, { a: { version: '2' } }],
  ['all but what is optional', true, { a: { version: '2' }, b: { version: '1' } }],
])('a checkout that has %s is installed: %s', (_what, expected, packages) => {
  const checkout = mkdtempSync(join(tmpdir(), 'fleetd-checkout-'))
  onTestFinished(() => rmSync(checkout, { recursive: true }))
  writeFileSync(join(checkout, 'package-lock.json'), JSON.stringify({ packages: LOCKED }))
  mkdirSync(join(checkout, 'node_modules'))
  if (packages !== undefined)
    writeFileSync(join(checkout, 'node_modules/.package-lock.json'), JSON.stringify({ packages }))
  expect(isInstalled(checkout)).toBe(expected)
})

test('this checkout is not installed again for every start', () => {
  expect(isInstalled(join(import.meta.dirname, '../..'))).toBe(true)
})

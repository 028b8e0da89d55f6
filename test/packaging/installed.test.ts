import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { isInstalled } from '../../build.mjs'
import { parts } from '../../packaging/licences.ts'
import { MANIFEST } from '../../packaging/project.ts'

const LOCKED = { '': { version: '0' }, a: { version: '2' }, b: { version: '1' }, c: { version: '1', optional: true } }

test.each([
  ['no packages', false, undefined],
  ['an outdated package', false, { a: { version: '1' }, b: { version: '1' } }],
  ['a missing package', false, { a: { version: '2' } }],
  ['all non-optional packages', true, { a: { version: '2' }, b: { version: '1' } }],
])('isInstalled for a checkout with %s returns %s', (_what, expected, packages) => {
  const checkout = mkdtempSync(join(tmpdir(), 'fleetd-checkout-'))
  onTestFinished(() => rmSync(checkout, { recursive: true }))
  writeFileSync(join(checkout, 'package-lock.json'), JSON.stringify({ packages: LOCKED }))
  mkdirSync(join(checkout, 'node_modules'))
  if (packages !== undefined)
    writeFileSync(join(checkout, 'node_modules/.package-lock.json'), JSON.stringify({ packages }))
  expect(isInstalled(checkout)).toBe(expected)
})

test("detects that this checkout's dependencies are already installed", () => {
  expect(isInstalled(join(import.meta.dirname, '../..'))).toBe(true)
})

test('package.json has no runtime dependencies, which would break a global install from git', () => {
  expect(MANIFEST).not.toHaveProperty('dependencies')
})

test('the list of shipped packages has bundled libraries and their dependencies, but no build tools', () => {
  const shipped = parts().flatMap(({ path, dev }) => (dev ? [] : [path.replace('node_modules/', '')]))
  expect(shipped).toEqual(expect.arrayContaining(['libp2p', 'classic-level', 'koffi', 'node-gyp-build']))
  for (const tool of ['vitest', 'vite', 'esbuild', 'typescript']) expect(shipped).not.toContain(tool)
})

import { execFileSync } from 'node:child_process'
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { crc32 } from 'node:zlib'
import { expect, onTestFinished, test } from 'vitest'

const LOADER = resolve(import.meta.dirname, '../../../daemon/app/code-cache.ts')

/** Each call is a process of its own, because V8 remembers the scripts that it has compiled. */
const call = (name: string, directory: string, ...flags: string[]): string =>
  execFileSync(
    process.execPath,
    [...flags, '-e', `console.log(require('${LOADER}').${name}(process.argv[1]))`, directory],
    { encoding: 'utf8' },
  ).trim()

const sourceOf = (word: string): string => `(function(require,module){module.exports="${word}"})`

/** A directory with the bundle `new`, and a valid cache whose bytecode says `old`, which shows when it is used. */
function withMarkedCache(): { directory: string; bundle: string; cache: string } {
  const directory = mkdtempSync(join(tmpdir(), 'fleetd-cache-'))
  onTestFinished(() => rmSync(directory, { recursive: true }))
  const [bundle, cache] = [join(directory, 'fleetd-daemon.js'), join(directory, 'fleetd-daemon.cache')]
  writeFileSync(bundle, sourceOf('old'))
  call('saveCache', directory)
  writeFileSync(bundle, sourceOf('new'))
  const bytes = readFileSync(cache)
  bytes.writeUInt32BE(crc32(bytes.subarray(4), crc32(sourceOf('new'), crc32(process.arch))))
  writeFileSync(cache, bytes)
  return { directory, bundle, cache }
}

test("the cache is used under the flags of the daemon's header", () => {
  const header = readFileSync(resolve(import.meta.dirname, '../../../dist/fleetd.js'), 'utf8')
  const flags = /exec "\$fleetd_node" (.*) -- /.exec(header)![1]!.split(' ')
  expect(call('loadBundle', withMarkedCache().directory, ...flags)).toBe('old')
})

test('the source is used if V8 refuses the cache, as that of another Node', () => {
  expect(call('loadBundle', withMarkedCache().directory, '--no-sparkplug')).toBe('new')
})

test('the cache of another bundle of the same length is ignored', () => {
  const { directory, bundle } = withMarkedCache()
  writeFileSync(bundle, sourceOf('two'))
  expect(call('loadBundle', directory)).toBe('two')
})

test.for<[string, (path: string) => void]>([
  ['missing', path => rmSync(path)],
  ['empty', path => writeFileSync(path, '')],
  ['damaged', path => writeFileSync(path, readFileSync(path, 'latin1').replace('old', 'odd'), 'latin1')],
])('a cache that is %s is ignored', ([, spoil]) => {
  const { directory, cache } = withMarkedCache()
  spoil(cache)
  expect(call('loadBundle', directory)).toBe('new')
})

import { generateKeyPairSync } from 'node:crypto'
import {
  chmodSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  symlinkSync,
  truncateSync,
  utimesSync,
  writeFileSync,
} from 'node:fs'
import { join } from 'node:path'
import * as fc from 'fast-check'
import { afterEach, beforeEach, describe, expect, test, vi } from 'vitest'
import { createContext } from '../../../../cli/context.ts'
import { openBuildCache } from '../../../../cli/images/build/cache.ts'
import { measure, openSource } from '../../../../cli/images/build/index.ts'
import { selectionOf } from '../../../../cli/images/build/selection.ts'
import type { SourceOptions } from '../../../../cli/images/build/source.ts'
import { CHUNK, type ChunkRef, chunks, encodeIndex, sha256 } from '../../../../protocol/index.ts'
import { noise } from '../../../rollout/images/support.ts'
import { hashOf, sh, signal, workspace } from './support.ts'

const NOISE = noise(3_000_000, 31)

// Advance the clock by a minute, because the cache does not trust recently modified files. Tests can override this.
beforeEach(() => void vi.useFakeTimers({ toFake: ['Date'], now: Date.now() + 60_000 }))
afterEach(() => void vi.useRealTimers())

/**
 * Builds `path` with the cache, asserts that the result matches an uncached build, and returns the number of bytes
 * read.
 */
async function build(path: string, env: NodeJS.ProcessEnv): Promise<number> {
  const context = createContext({ api: 'unix:/none', format: 'json', color: false }, { ...process, env }, signal)
  const content = await openSource(path, {}, signal)
  if (content.kind === 'oci') throw new Error('expected files')
  let readBytes = 0
  const read = (into: Uint8Array, position: number): void => {
    readBytes += into.byteLength
    content.read(into, position)
  }
  const { fields } = await measure(context, { ...content, read })
  const refs: ChunkRef[] = []
  for await (const chunk of chunks(content.bytes())) refs.push({ digest: sha256(chunk), length: chunk.byteLength })
  expect(fields.index).toBe(sha256(encodeIndex(refs)))
  return readBytes
}

function fixture(files = 30): { dir: string; env: NodeJS.ProcessEnv; records: string; size: number } {
  const root = workspace('mkdir app')
  const dir = join(root, 'app')
  for (let at = 0; at < files; at++) writeFileSync(join(dir, `f${at}`), NOISE.subarray(at * 90_000, (at + 1) * 90_000))
  const env = { XDG_CACHE_HOME: join(root, 'cache') }
  return { dir, env, records: join(root, 'cache/fleetctl/builds'), size: files * 90_000 }
}

/**
 * Waits until the file system's clock advances, so that later changes get a new ctime, as they would between real
 * builds.
 */
function tick(dir: string): void {
  const stamp = (): bigint => {
    writeFileSync(`${dir}.tick`, 'x')
    return statSync(`${dir}.tick`, { bigint: true }).ctimeNs
  }
  for (const first = stamp(); stamp() === first;);
}

test('a rebuild reads only the chunks around changed files', async () => {
  const { dir, env, size } = fixture()
  expect(await build(dir, env)).toBeGreaterThan(size)
  expect(await build(dir, env)).toBe(0)
  writeFileSync(join(dir, 'f15'), 'shorter')
  expect(await build(dir, env)).toSatisfy(bytes => bytes > 0 && bytes < size / 2)
})

const name = fc.integer({ min: 0, max: 11 }).map(at => `f${at}`)
const change = fc.record({
  kind: fc.constantFrom('write', 'same size and mtime', 'remove', 'swap', 'chmod', 'link', 'directory', 'hole'),
  name,
  other: name,
  size: fc.constantFrom(0, 1, 511, 512, 20_000, 90_000, CHUNK.max + 1),
})

function apply(
  dir: string,
  { kind, name, other, size }: typeof change extends fc.Arbitrary<infer T> ? T : never,
): void {
  const path = join(dir, name)
  const info = statSync(path, { throwIfNoEntry: false })
  if (kind === 'same size and mtime' && info?.isFile()) {
    writeFileSync(path, readFileSync(path).reverse())
    utimesSync(path, 1_000, 1_000)
  } else if (kind === 'chmod' && info !== undefined) chmodSync(path, info.mode ^ 0o004)
  else if (kind === 'swap' && info?.isFile() && name !== other) {
    rmSync(join(dir, other), { recursive: true, force: true })
    renameSync(path, join(dir, other))
  } else {
    rmSync(path, { recursive: true, force: true })
    if (kind === 'link') symlinkSync(`nowhere-${other}`, path)
    if (kind === 'directory') mkdirSync(path)
    if (kind === 'write' || kind === 'hole') writeFileSync(path, NOISE.subarray(size, 2 * size))
    if (kind === 'hole') truncateSync(path, 2 * CHUNK.max + size)
  }
}

test('cached and uncached builds are identical after random file changes', async () => {
  await fc.assert(
    fc.property(fc.array(fc.array(change, { maxLength: 3 }), { minLength: 3, maxLength: 4 }), async rounds => {
      const { dir, env } = fixture(10)
      for (const file of readdirSync(dir)) utimesSync(join(dir, file), 1_000, 1_000)
      for (const changes of [[], ...rounds]) {
        tick(dir)
        for (const each of changes) apply(dir, each)
        await build(dir, env)
      }
    }),
    { seed: 31, numRuns: 6 },
  )
})

test('a file that was rewritten with its old size and mtime is read again', async () => {
  const { dir, env } = fixture(8)
  utimesSync(join(dir, 'f3'), 1_000, 1_000)
  await build(dir, env)
  tick(dir)
  apply(dir, { kind: 'same size and mtime', name: 'f3', other: '', size: 0 })
  expect(await build(dir, env)).toBeGreaterThan(0)
})

test('does not trust the cache for files that were modified just before the previous build', async () => {
  const { dir, env, size } = fixture(8)
  vi.setSystemTime(statSync(join(dir, 'f0')).ctimeMs + 1_000)
  await build(dir, env)
  vi.setSystemTime(Date.now() + 60_000)
  expect(await build(dir, env)).toBeGreaterThan(size)
  expect(await build(dir, env)).toBe(0)
})

describe('the search for keys', () => {
  const TOKEN = `ghp_${'a'.repeat(36)}`

  function scanLab(script: string) {
    const root = workspace(`mkdir app; cd app; for n in $(seq 120); do seq 30 > f$n; done; ${script}`)
    const dir = join(root, 'app')
    async function scan(options: SourceOptions = {}) {
      tick(dir)
      const content = await openSource(dir, { env: { XDG_CACHE_HOME: join(root, 'cache') }, ...options }, signal)
      return content.warnings.map(line => line.split(':')[0])
    }
    return { dir, scan }
  }

  test('does not read unchanged files again', async () => {
    // The counter includes the test runner's own reads, so the files have to be much larger than those.
    const { scan } = scanLab('for n in $(seq 120); do seq 1000 > f$n; done')
    const readBytes = async () => {
      const total = () => Number(/rchar: (\d+)/.exec(readFileSync('/proc/thread-self/io', 'utf8'))![1])
      const before = total()
      await scan()
      return total() - before
    }
    expect(await readBytes()).toBeGreaterThan(450_000)
    expect(await readBytes()).toBeLessThan(100_000)
  })

  test('finds credentials in a file that changed or left node_modules, and warns at every build', async () => {
    const { dir, scan } = scanLab(`mkdir node_modules; echo ${TOKEN} > node_modules/a`)
    expect(await scan()).toEqual([])
    sh(dir, `mv node_modules lib; touch -r f1 ../times; printf ${TOKEN}- 1<> f1; touch -r ../times f1`)
    for (const _ of [1, 2]) expect(await scan()).toEqual(['"f1", "lib/a"'])
  })

  test('leaves out an unchanged key once it has become a key of the fleet', async () => {
    const pem = generateKeyPairSync('ed25519').privateKey.export({ type: 'pkcs8', format: 'pem' })
    const { scan } = scanLab(`mkdir vendor; echo '${pem}' > vendor/a`)
    expect(await scan({ isFleetKey: async () => false })).toEqual([])
    expect(await scan({ isFleetKey: async () => true })).toEqual(['"vendor/a"'])
  })
})

describe('a tree that is changed after it was listed', () => {
  /** Lists a tree at a time when only what `script` changes is recent, and then adds a file. */
  async function listedAfter(script: string) {
    const dir = workspace('mkdir -p app/lib app/out/deep; echo a > app/lib/a; touch app/out/x; ln -s app link')
    tick(join(dir, 'app'))
    vi.setSystemTime(vi.getRealSystemTime() + 2_001)
    const changedAt = Date.now() - 2_000
    // Wait for the kernel's clock, so that the script's changes come after that time.
    while (statSync(join(dir, 'app.tick')).ctimeMs <= changedAt) tick(join(dir, 'app'))
    sh(join(dir, 'app'), script)
    const content = await openSource(join(dir, 'link'), { select: selectionOf(['out'], ['*.js']) }, signal)
    if (content.kind === 'oci') throw new Error('expected files')
    sh(dir, 'touch app/lib/late')
    return { dir, content }
  }

  test('is built as it was listed, if nothing had changed for two seconds', async () => {
    const { dir, content } = await listedAfter('')
    await hashOf(content)
    sh(dir, 'echo b > app/lib/a')
    await expect(hashOf(content)).rejects.toThrow(/lib\/a" changed while/)
  })

  test.each(['echo b > lib/a', 'rm lib/a', 'rm -r out', 'rm out/x'])('is refused if it followed "%s"', async script => {
    await expect(hashOf((await listedAfter(script)).content)).rejects.toThrow(/late" was added while/)
  })
})

test('caches a single-file source', async () => {
  const { dir, env } = fixture(0)
  writeFileSync(join(dir, 'disk'), NOISE)
  await build(join(dir, 'disk'), env)
  expect(await build(join(dir, 'disk'), env)).toBe(0)
})

test.each([
  ['damaged', `sed -i 's/"digest":"./"digest":"x/' *`],
  ['truncated', 'truncate -s 300 *'],
  ['writable by others', 'chmod 666 *'],
  ['a named pipe', 'for f in *; do rm $f; mkfifo $f; done'],
])('ignores and replaces a cache entry that is %s', async (_, script) => {
  const { dir, env, records, size } = fixture(8)
  await build(dir, env)
  sh(records, script)
  expect(await build(dir, env)).toBeGreaterThan(size)
  expect(await build(dir, env)).toBe(0)
})

test('builds succeed with an unusable, disabled or shared cache', async () => {
  const { dir, env, records, size } = fixture(8)
  await build(dir, { XDG_CACHE_HOME: join(dir, 'f0') })
  await Promise.all([build(dir, env), build(dir, env), build(dir, env)])
  expect(readdirSync(records)).toHaveLength(1)
  expect(await build(dir, env)).toBe(0)
  expect(await build(dir, { ...env, FLEETCTL_BUILD_CACHE: 'off' })).toBeGreaterThan(size)
})

test('evicts the oldest cache entries when the cache is full', async () => {
  const { env, records } = fixture(0)
  sh('/', `mkdir -p ${records}; cd ${records}; touch -d 2020-01-01 notes $(seq -f %064g 80)`)
  const cache = openBuildCache(env, 'tree', '/app')!
  await cache.save({ identities: [], sizes: [], refs: [] })
  expect(readdirSync(records)).toSatisfy(names => names.length === 65 && names.includes('notes'))
  expect(await cache.load()).toBeDefined()
})

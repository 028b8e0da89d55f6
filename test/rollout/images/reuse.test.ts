import * as fs from 'node:fs'
import { dirname, join } from 'node:path'
import * as fc from 'fast-check'
import { afterEach, beforeEach, expect, test } from 'vitest'
import type { Digest } from '../../../protocol/index.ts'
import {
  buildImage,
  bytesOnDisk,
  type Donor,
  driftOf,
  type ImageStore,
  isEditedSince,
  makeWritable,
  openStore,
  seal,
  unpackImage,
  unseal,
} from '../../../rollout/index.ts'
import { caseCount } from '../../sim/seeds.ts'
import { memoryMetadata, noise, type Scratch, scratch } from './support.ts'

const { signal } = new AbortController()
let disk: Scratch
let store: ImageStore
let count = 0
beforeEach(async () => {
  disk = await scratch()
  store = await openStore(join(disk.dir, 'store'), memoryMetadata())
})
afterEach(async () => {
  await store.close()
  await unseal(disk.dir)
  await disk.close()
})

type Files = Record<string, string | Buffer>

async function imageWith(files: Files, prepare?: (source: string) => void): Promise<Digest> {
  const path = join(disk.dir, `source-${count++}`)
  fs.mkdirSync(path)
  for (const [name, content] of Object.entries(files)) {
    fs.mkdirSync(dirname(join(path, name)), { recursive: true, mode: 0o755 })
    fs.writeFileSync(join(path, name), content)
    fs.chmodSync(join(path, name), name.endsWith('.key') ? 0o600 : 0o644)
  }
  prepare?.(path)
  const request = { path, name: 'shop', version: 'v1', kind: 'tree', labels: {}, provenance: {} } as const
  return (await buildImage(store, request, { signal })).digest
}

/** Unpacks an image into a new slot, seals the slot, and asserts that it has no drift. */
async function slotOf(image: Digest, donor?: Donor): Promise<string> {
  const slot = join(disk.dir, `slot-${count++}`)
  fs.mkdirSync(slot)
  await unpackImage(store, image, slot, { signal, donor })
  await seal(slot, signal)
  expect(
    (await driftOf(store, image, slot, { signal, ignore: [], throttle: async () => undefined })).differences,
  ).toEqual([])
  return slot
}

const inode = (...parts: string[]): number => fs.lstatSync(join(...parts)).ino
const edit = (path: string, content: string): void => {
  fs.chmodSync(path, 0o644)
  fs.writeFileSync(path, content)
  fs.chmodSync(path, 0o444)
}

test('hard-links a file from the previous slot only if it is unchanged and not in a writable path', async () => {
  const big = noise(5_000_000, 1)
  const same = { 'lib/same': 'same', big, 'tls.key': 'key', 'var/db': 'db', 'run.sh': 'exit' }
  const old = await slotOf(await imageWith({ ...same, late: big, text: 'one' }))
  const late = Buffer.concat([big.subarray(0, -1), Buffer.from('!')])
  const next = await imageWith({ ...same, late, text: 'two' }, source => fs.chmodSync(join(source, 'run.sh'), 0o755))
  const slot = await slotOf(next, { directory: old, how: 'link', except: ['var'] })
  const names = [...Object.keys(same), 'late', 'text']
  expect(names.filter(name => inode(old, name) === inode(slot, name))).toEqual(['lib/same', 'big'])
})

test("does not reuse a file that was edited in the old image's directory", async () => {
  const image = await imageWith({ config: 'right' })
  const old = await slotOf(image)
  const sealedAt = Date.now()
  expect(await isEditedSince(old, sealedAt)).toBe(false)
  edit(join(old, 'config'), 'wrong')
  fs.utimesSync(join(old, 'config'), new Date(), new Date(sealedAt + 1_000))
  expect(await isEditedSince(old, sealedAt)).toBe(true)
  for (const how of ['link', 'move'] as const)
    expect(fs.readFileSync(join(await slotOf(image, { directory: old, how, except: [] }), 'config'), 'utf8')).toBe(
      'right',
    )
})

test('a hotfix to one unpacked image does not modify another through hard links', async () => {
  const image = await imageWith({ 'etc/config': 'right' })
  const old = await slotOf(image)
  const slot = await slotOf(image, { directory: old, how: 'link', except: [] })
  await makeWritable(slot)
  fs.appendFileSync(join(slot, 'etc/config'), ', fixed')
  expect(fs.readFileSync(join(slot, 'etc/config'), 'utf8')).toBe('right, fixed')
  expect(fs.readFileSync(join(old, 'etc/config'), 'utf8')).toBe('right')
  expect(fs.statSync(join(old, 'etc/config')).mode & 0o777).toBe(0o444)
})

test("moves a discarded slot's files into the new slot, unless they are hard-linked or behind a symlink", async () => {
  const image = await imageWith({ 'lib/same': 'same', 'var/file': 'outside', twice: 'twice' })
  const old = await slotOf(image)
  await unseal(old)
  fs.renameSync(join(old, 'var'), join(disk.dir, 'outside'))
  fs.symlinkSync('../outside', join(old, 'var'))
  fs.linkSync(join(old, 'twice'), join(disk.dir, 'second-name'))
  fs.utimesSync(join(old, 'lib/same'), 1, 1)
  const before = inode(old, 'lib/same')
  const slot = await slotOf(image, { directory: old, how: 'move', except: [] })
  expect(inode(slot, 'lib/same')).toBe(before)
  expect(fs.statSync(join(slot, 'lib/same')).mtimeMs).toBeGreaterThan(1_000)
  expect(fs.existsSync(join(disk.dir, 'outside/file'))).toBe(true)
  expect(inode(slot, 'twice')).not.toBe(inode(disk.dir, 'second-name'))
})

test('a sparse file stays sparse, even when it is copied for a hotfix', async () => {
  const image = await imageWith({ 'disk.img': '' }, source => {
    fs.truncateSync(join(source, 'disk.img'), 4_000_001)
    fs.appendFileSync(join(source, 'disk.img'), 'data')
    fs.truncateSync(join(source, 'disk.img'), 8_000_000)
  })
  expect(bytesOnDisk(store.image(image)!)).toBeLessThan(1_000_000)
  const slot = await slotOf(image, { directory: await slotOf(image), how: 'link', except: [] })
  const usage = () => fs.statSync(join(slot, 'disk.img'))
  expect(usage().blocks * 512).toBeLessThan(20_000)
  await makeWritable(slot)
  expect(usage()).toMatchObject({ size: 8_000_000, nlink: 1 })
  expect(usage().blocks * 512).toBeLessThan(20_000)
})

test('unpacking preserves long symlink targets, and line feeds in file names', async () => {
  const name = `é\n12 path=x\n${'n'.repeat(150)}`
  const target = 't/'.repeat(300)
  const slot = await slotOf(await imageWith({ [name]: 'x' }, source => fs.symlinkSync(target, join(source, 'link'))))
  expect(fs.readdirSync(slot).sort()).toEqual(['link', name])
  expect(fs.readlinkSync(join(slot, 'link'))).toBe(target)
})

test('unpacks the new image correctly, whatever files the previous image left for reuse', async () => {
  const content = fc.constantFrom('', 'a', 'b', noise(70_000, 1), noise(70_000, 2), Buffer.alloc(70_000))
  const tree = fc
    .dictionary(fc.constantFrom('a', 'b', 'c'), fc.tuple(fc.constantFrom('', '/x', '/x/y'), content))
    .map((all): Files => Object.fromEntries(Object.entries(all).map(([top, [rest, bytes]]) => [top + rest, bytes])))
  await fc.assert(
    fc.property(tree, tree, fc.constantFrom('link', 'move'), async (before, after, how) => {
      const directory = await slotOf(await imageWith(before))
      const slot = await slotOf(await imageWith(after), { directory, how, except: [] })
      for (const [name, bytes] of Object.entries(after))
        expect(fs.readFileSync(join(slot, name)).equals(Buffer.from(bytes))).toBe(true)
    }),
    { numRuns: caseCount(25) },
  )
})

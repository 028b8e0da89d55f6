import { execFileSync } from 'node:child_process'
import * as fs from 'node:fs'
import { join } from 'node:path'
import { describe, expect, test, vi } from 'vitest'
import { type ChunkRef, type Digest, encodeIndex } from '../../../protocol/index.ts'
import { ChunkMap } from '../../../rollout/images/slot/chunk-map.ts'
import { stampOf } from '../../../rollout/images/slot/listing.ts'
import { driftOf, seal, unpackImage } from '../../../rollout/index.ts'
import { DAY_MS, editSecretly, imageLab, LIBRARY, signal } from './listing-support.ts'
import { imageOf, noise } from './support.ts'

const FILE = 'lib/1/file-4'

/** A slot that has been scanned once, and so has a listing. */
async function scannedSlot(isTree = true) {
  const lab = await imageLab()
  const image = isTree
    ? await lab.build({ ...LIBRARY, start: '-> lib' })
    : (await imageOf(lab.store, lab.dir, 'blob', noise(300_000, 1))).digest
  const [slot, file] = [join(lab.dir, 'slot'), join(lab.dir, 'listings/a')]
  fs.mkdirSync(slot)
  await unpackImage(lab.store, image, slot, { signal })
  await seal(slot, signal)
  vi.setSystemTime(Date.now() + 60_000)
  async function scan(readsAll = false, of = image) {
    lab.takeReadBytes()
    const options = { signal, ignore: [], throttle: async () => undefined, listing: { file, readsAll } }
    const { differences } = await driftOf(lab.source, of, slot, options)
    const share = lab.takeReadBytes() / lab.store.image(of)!.manifest.size
    return { found: differences.map(({ what, path }) => `${what} ${path}`), hasRead: share > 0.5 }
  }
  expect(await scan()).toEqual({ found: [], hasRead: true })
  return { ...lab, slot, file, scan }
}

describe('a drift scan with a listing', () => {
  test.each([true, false])('reads content only once a day, or on request (tree: %s)', async isTree => {
    const { scan } = await scannedSlot(isTree)
    const hasRead = async (afterMs: number, readsAll = false) => {
      vi.setSystemTime(Date.now() + afterMs)
      return (await scan(readsAll)).hasRead
    }
    expect([await hasRead(0), await hasRead(0.6 * DAY_MS), await hasRead(0.6 * DAY_MS)]).toEqual([false, false, true])
    expect([await hasRead(0), await hasRead(0, true), await hasRead(0)]).toEqual([false, true, false])
    expect(await hasRead(-DAY_MS / 2)).toBe(true)
  })

  test('finds an edit that keeps the size, mode and mtime, at every scan', async () => {
    const { scan, slot } = await scannedSlot()
    editSecretly(join(slot, FILE))
    for (const _ of [1, 2]) expect((await scan()).found).toEqual([`content ${FILE}`])
  })

  test('finds missing, extra and swapped entries, and changed modes and links', async () => {
    const { scan, slot } = await scannedSlot()
    const script = `chmod u+w . lib lib/*; mv lib/0/file-0 x; mv lib/0/file-3 lib/0/file-0; ln -sfn x start
      chmod u+x ${FILE}; chmod u-w . lib lib/*`
    execFileSync('sh', ['-ec', script], { cwd: slot })
    const found = ['content lib/0/file-0', 'missing lib/0/file-3', `mode ${FILE}`, 'link start', 'extra x']
    expect((await scan()).found).toEqual(found)
  })

  test('reads a slot that was restored from a backup once, and finds what changed in the backup', async () => {
    const { scan, slot, dir } = await scannedSlot()
    const restore = () => execFileSync('sh', ['-ec', 'mv slot old-$$; cp -a old-$$ slot'], { cwd: dir })
    restore()
    expect([await scan(), await scan()]).toEqual([true, false].map(hasRead => ({ found: [], hasRead })))
    editSecretly(join(slot, FILE))
    restore()
    expect((await scan()).found).toEqual([`content ${FILE}`])
  })

  test("does not take another image's listing for that of the expected image", async () => {
    const { scan, build } = await scannedSlot()
    const other = await build({ ...LIBRARY, start: '-> lib', [FILE]: noise(60_000, 99) })
    expect((await scan(false, other)).found).toEqual([`content ${FILE}`])
  })

  test.each([
    ['cut short', (file: string) => fs.truncateSync(file, fs.statSync(file).size - 100)],
    ['altered', (file: string) => execFileSync('sed', ['-i', 's/file-4/file-x/', file])],
    ['a directory', (file: string) => execFileSync('sh', ['-c', 'rm "$0"; mkdir "$0"', file])],
  ])('reads everything if the listing is %s', async (_, damage) => {
    const { scan, file } = await scannedSlot()
    damage(file)
    expect(await scan()).toEqual({ found: [], hasRead: true })
  })
})

test('a file has no stamp while a second write could get the same timestamps', () => {
  vi.setSystemTime(1_000_000)
  const stampAt = (mtimeMs: number, ctimeMs = 999_999.5) => stampOf({ ino: 1, mtimeMs, ctimeMs } as fs.Stats)
  expect(stampAt(999_000)).toBeDefined()
  expect(stampAt(999_990)).toBeUndefined()
  expect(stampAt(999_000, 999_000)).toBeUndefined()
})

test('two images share a range only if they have all its chunks, in the same order', () => {
  const indexOf = (names: string) =>
    encodeIndex([...names].map((name): ChunkRef => ({ digest: name.repeat(64) as Digest, length: 10 })))
  const map = new ChunkMap(indexOf('fabadcb'), indexOf('abacd'))
  expect([5, 15, 35, 45, 70].map(offset => map.otherOffset(offset))).toEqual([undefined, 5, 25, 45, undefined])
  expect([map.isShared(10, 40), map.isShared(10, 41), map.isShared(9, 20)]).toEqual([true, false, false])
  expect([map.isShared(45, 55), map.isShared(65, 70), map.isShared(65, 71)]).toEqual([false, true, false])
})

import { mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import pino from 'pino'
import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import { DataSizes, PACES, waitMs } from '../../../../daemon/host/usage/data-sizes.ts'
import { Disks } from '../../../../daemon/host/usage/disks.ts'

const MIB = 1024 * 1024
const NOW = { minMs: 0, factor: 0 }

let root: string
let sizes: DataSizes
beforeEach(() => {
  root = mkdtempSync(join(tmpdir(), 'fleetd-sizes-'))
  sizes = new DataSizes(pino({ enabled: false }), new AbortController().signal)
})
afterEach(() => rmSync(root, { recursive: true }))

const at = (path: string): string => join(root, path)
function fill(directory: string, mebibytes: number, name = 'rows'): void {
  mkdirSync(at(directory), { recursive: true })
  writeFileSync(
    join(at(directory), name),
    crypto
      .getRandomValues(Buffer.alloc(65_536))
      .toString('hex')
      .repeat(8 * mebibytes),
  )
}
const mebibytesOf = (...paths: string[]): number => Math.floor(sizes.of(paths.map(at))!.bytes / MIB)

test('adds up directories and single files, and counts a volume inside another once', async () => {
  fill('data/inner', 1)
  fill('volume', 2)
  fill('files', 4)
  const paths = ['data', 'data/inner', 'volume', 'files/rows', 'missing']
  expect(sizes.of(paths.map(at))).toBeNull()
  await sizes.update(paths.map(at), NOW)
  expect(mebibytesOf(...paths)).toBe(7)
})

test("follows an operator's link to a data directory, but none that an app could have made", async () => {
  fill('disk/shop', 1)
  fill('private/inner', 8)
  symlinkSync(at('disk/shop'), at('shop'))
  symlinkSync(at('private'), at('disk/shop/link'))
  // These two are another app's volumes, inside a directory that shop can write to.
  await sizes.update(['shop', 'shop/link', 'shop/link/inner'].map(at), NOW)
  expect([mebibytesOf('shop'), mebibytesOf('shop/link'), mebibytesOf('shop/link/inner')]).toEqual([1, 0, 0])
})

test('measures again only when that is due', async () => {
  fill('data', 1)
  await sizes.update([at('data')], PACES.unwatched)
  fill('data', 1, 'more')
  await sizes.update([at('data')], PACES.unwatched)
  expect(mebibytesOf('data')).toBe(1)
  await sizes.update([at('data')], NOW)
  expect(mebibytesOf('data')).toBe(2)
})

test('keeps the last size, marked as partial, if du fails', async () => {
  fill('data', 1)
  await sizes.update([at('data')], NOW)
  vi.stubEnv('PATH', root)
  await sizes.update([at('data')], NOW)
  expect([mebibytesOf('data'), sizes.of([at('data')])!.isPartial]).toEqual([1, true])
})

test.each([
  [Array(15).fill(20)],
  [Array(128).fill(50)],
  [[10_000, ...Array(14).fill(5)]],
  [[15_000, 3_000, 400, 60, 5]],
])('spends less than 0.1 % of the time on walking trees, whatever their sizes (%#)', costs => {
  const shares = costs.map(cost => cost / waitMs(cost, costs, PACES.unwatched))
  expect(shares.reduce((sum, share) => sum + share)).toBeLessThan(0.001)
})

test('measures a small tree as often beside a huge one', () => {
  expect(waitMs(5, [5, 60_000], PACES.unwatched)).toBe(PACES.unwatched.minMs)
})

test('lists a disk once, and none that is in memory', async () => {
  const [disk, ...others] = await new Disks().of([root, tmpdir(), '/dev/shm'])
  expect(others).toEqual([])
  expect(disk!.freeBytes).toBeGreaterThan(0)
  expect(disk!.totalBytes).toBeGreaterThanOrEqual(disk!.freeBytes)
})

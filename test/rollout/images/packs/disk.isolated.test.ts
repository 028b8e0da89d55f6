import { constants, readFileSync } from 'node:fs'
import { open } from 'node:fs/promises'
import { join } from 'node:path'
import * as fc from 'fast-check'
import { afterAll, afterEach, beforeAll, expect, test, vi } from 'vitest'
import { BLOCK, directEndOf } from '../../../../rollout/images/packs/direct-io.ts'
import { type Disk, folder } from '../../../../rollout/images/packs/disk.ts'
import { lacks } from '../../../support/needs.ts'
import { noise, type Scratch, scratch } from '../support.ts'

// Mixes direct and buffered writes on the real file system.

vi.mock('node:fs/promises', { spy: true })

const MIB = 2 ** 20
const NOISE = noise(12 * MIB, 1)

let place: Scratch
let disk: Disk
let files = 0
beforeAll(async () => {
  place = await scratch()
  disk = await folder(place.dir)
})
afterEach(() => void vi.mocked(open).mockReset())
afterAll(() => place.close())

const length = fc.oneof(fc.nat(3 * BLOCK), fc.constantFrom(BLOCK - 1, BLOCK, 2 * BLOCK))
/**
 * Generates a write or truncation `back` bytes before the end of the file. Real packs also write before the end, since
 * each record overwrites the previous end marker.
 */
const change = fc.record({
  how: fc.constantFrom('writeCold', 'writeCold', 'write', 'truncate'),
  back: fc.oneof(fc.nat(8), length),
  lengths: fc.array(length, { minLength: 1, maxLength: 3 }),
})

test('preserves file content across mixed direct writes, buffered writes and truncations', async () => {
  await fc.assert(
    fc.property(fc.array(change, { maxLength: 12, size: 'max' }), async changes => {
      const name = String(++files)
      const file = await disk.create(name)
      let expected = Buffer.alloc(0)
      let used = 0
      const next = (bytes: number): Uint8Array => {
        used += bytes
        return NOISE.subarray(used - bytes, used)
      }
      for (const { how, back, lengths } of changes) {
        const position = Math.max(0, expected.byteLength - back)
        // Make each write reach at least the current end of the file. `expected` drops any old bytes after the written
        // range, but a real write would keep them.
        const parts = how === 'truncate' ? [] : [...lengths, back].map(next)
        await Promise.all([
          how === 'truncate' ? file.truncate(position) : file[how](parts, position),
          file.read(Buffer.alloc(position + BLOCK), 0),
        ])
        expected = Buffer.concat([expected.subarray(0, position), ...parts])
      }
      await file.close()
      const found = readFileSync(join(place.dir, name))
      expect(found.byteLength - expected.byteLength).toBeLessThan(BLOCK)
      expect(found.equals(Buffer.concat([expected], found.byteLength))).toBe(true)
      expect(found.byteLength).toBeGreaterThanOrEqual(expected.byteLength)
    }),
    { numRuns: 300 },
  )
})

test('concurrent large direct writes to two files do not mix their data', async () => {
  const contents = [NOISE.subarray(0, 11 * MIB + 5), NOISE.subarray(7, 10 * MIB + 7)]
  await Promise.all(
    contents.map(async (bytes, at) => {
      const file = await disk.create(`large-${at}`)
      await file.writeCold([bytes.subarray(0, 100)], 0)
      await file.writeCold([bytes.subarray(100, 4 * MIB), bytes.subarray(4 * MIB)], 100)
      await file.close()
      expect(
        readFileSync(join(place.dir, `large-${at}`))
          .subarray(0, bytes.byteLength)
          .equals(bytes),
      ).toBe(true)
    }),
  )
})

test('aligns buffers and offsets for O_DIRECT', async ({ skip }) => {
  const path = join(place.dir, 'direct')
  const probe = await open(path, constants.O_CREAT | constants.O_WRONLY | constants.O_DIRECT).catch(() => undefined)
  skip(lacks({ name: `direct writes in ${place.dir}`, isMet: () => probe !== undefined && 'O_DIRECT' in constants }))
  await probe?.close()
  const end = directEndOf(path)
  expect(await end.write([NOISE.subarray(0, 5_000)], 0)).toBe(true)
  expect(await end.write([NOISE.subarray(0, 5_000)], 4_992)).toBe(true)
  await end.close()
})

test('falls back to buffered writes if O_DIRECT is unsupported, and tries O_DIRECT only once', async () => {
  const file = await disk.create('cached')
  vi.mocked(open).mockRejectedValue(Object.assign(new Error('invalid argument'), { code: 'EINVAL' }))
  await file.writeCold([NOISE.subarray(0, 5_000)], 0)
  await file.writeCold([NOISE.subarray(5_000, 9_000)], 5_000)
  await file.close()
  expect(readFileSync(join(place.dir, 'cached')).equals(NOISE.subarray(0, 9_000))).toBe(true)
  expect(vi.mocked(open).mock.calls.length).toBeLessThanOrEqual(1)
})

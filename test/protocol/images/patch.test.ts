import { randomBytes } from 'node:crypto'
import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { applyPatch, encode, makePatch, namesOf, PIECE, piecesOf, SALT_BYTES } from '../../../protocol/index.ts'
import { bytesNamed } from '../../support/bytes.ts'

const salt = Buffer.alloc(SALT_BYTES, 7)
const like = (old: Uint8Array) => ({ pieces: piecesOf(old), names: namesOf(salt, piecesOf(old)) })

test('splits a known chunk into pieces of the expected sizes for patching', () => {
  const bytes = bytesNamed('piece', 8_192)
  expect(piecesOf(bytes).map(({ byteLength }) => byteLength)).toEqual([2082, 1030, 2017, 866, 964, 1233])
})

test('a small insertion, overwrite or deletion produces a small patch', () => {
  const old = bytesNamed('old', 80_000)
  const edited = Buffer.from(old)
  edited.set(bytesNamed('edit', 4_096), 30_000)
  const { pieces, names } = like(old)
  for (const [chunk, most] of [
    [Buffer.concat([old.subarray(0, 30_000), bytesNamed('more', 100), old.subarray(30_000)]), 5_000],
    [edited, 9_500],
    [Buffer.concat([old.subarray(0, 30_000), old.subarray(34_000)]), 5_000],
  ] as const) {
    const patch = makePatch(chunk, salt, names)!
    expect(patch.byteLength).toBeLessThan(most)
    expect(Buffer.compare(applyPatch(patch, pieces, chunk.byteLength), chunk)).toBe(0)
  }
})

test('returns no patch for unrelated data', () => {
  expect(makePatch(randomBytes(80_000), salt, like(randomBytes(80_000)).names)).toBeUndefined()
})

test('a randomly edited chunk round-trips through a patch, and splits into pieces within the size limit', async () => {
  const part = fc.tuple(fc.nat(40_000), fc.nat(9_000), fc.boolean())
  await fc.assert(
    fc.property(fc.array(part, { maxLength: 8 }), parts => {
      const old = randomBytes(50_000)
      const chunk = Buffer.concat(
        parts.map(([from, length, fresh]) => (fresh ? randomBytes(length) : old.subarray(from, from + length))),
      )
      const { pieces, names } = like(old)
      for (const piece of piecesOf(chunk)) expect(piece.byteLength).toBeLessThanOrEqual(PIECE.max)
      expect(Buffer.compare(Buffer.concat(piecesOf(chunk)), chunk)).toBe(0)
      const patch = makePatch(chunk, salt, names)
      if (patch !== undefined) expect(Buffer.compare(applyPatch(patch, pieces, chunk.byteLength), chunk)).toBe(0)
    }),
    { numRuns: 200 },
  )
})

test.each([
  ['an out-of-range piece index', [[9], new Uint8Array()]],
  ['a negative fractional step', [[-0.5], new Uint8Array(9)]],
  ['a literal longer than its data', [[-101], new Uint8Array(100)]],
  ['an empty step list', [[], new Uint8Array(100)]],
  ['too little output', [[-99], new Uint8Array(99)]],
  ['too much output', [[-60, -60], new Uint8Array(120)]],
  ['a string as a step', [['0'], new Uint8Array(100)]],
  ['steps that are not a list', [{ length: 1 }, new Uint8Array(100)]],
])('rejects a patch with %s', (_, patch) => {
  expect(() => applyPatch(encode(patch), [], 100)).toThrow(/patch/)
})

import { randomBytes } from 'node:crypto'
import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { applyDelta, encode, encodeDelta } from '../../../protocol/index.ts'
import { refusal, thrown } from '../fleet.ts'

const MAX = 1 << 20

test('applying a delta rebuilds data that mixes pieces of the base with new bytes', async () => {
  const piece = fc.oneof(fc.uint8Array({ maxLength: 40 }), fc.tuple(fc.nat(600), fc.nat(400)))
  const base = fc.oneof(
    fc.uint8Array({ maxLength: 600, size: 'max' }),
    fc.uint8Array({ max: 1, maxLength: 600, size: 'max' }),
  )
  await fc.assert(
    fc.property(base, fc.array(piece), (from, pieces) => {
      const target = Buffer.concat(
        pieces.map(each => (Array.isArray(each) ? from.subarray(each[0], each[0] + each[1]) : each)),
      )
      expect(applyDelta(from, encodeDelta(from, target), MAX)).toEqual(target)
    }),
  )
})

test('a delta against a large base is only slightly larger than the inserted bytes', () => {
  const base = randomBytes(200_000)
  const target = Buffer.concat([
    base.subarray(0, 5_001),
    randomBytes(100),
    base.subarray(5_300, 150_000),
    randomBytes(50),
    base.subarray(150_000),
  ])
  expect(encodeDelta(base, target).byteLength).toBeLessThan(190)
})

test.each([
  ['a delta that is not a list', encode('text')],
  ['a copy past the end of the base', encode([90, 11])],
  ['a negative offset', encode([-1, 5])],
  ['an offset without a length', encode([5])],
])('applyDelta rejects %s', (_what, delta) => {
  expect(thrown(() => applyDelta(new Uint8Array(100), delta, MAX))).toMatchObject(refusal('corrupt'))
})

test('rejects a delta whose output would exceed the size limit', () => {
  const delta = encode([0, 100, 0, 100, 0, 100])
  expect(thrown(() => applyDelta(new Uint8Array(100), delta, 299))).toMatchObject(refusal('too-large'))
})

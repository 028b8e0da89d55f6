import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { applyIndexDelta, encodeIndex, encodeIndexDelta, maxIndexDeltaBytes, sha256 } from '../../../protocol/index.ts'

const refsOf = (ids: readonly number[]) => ids.map(id => ({ digest: sha256(Buffer.from(`${id}`)), length: id + 1 }))

test('any chunk index round-trips through a delta, and the delta stays within its size limit', async () => {
  const index = fc.array(fc.nat(12), { maxLength: 30 }).map(refsOf)
  await fc.assert(
    fc.property(index, index, (next, base) => {
      const delta = encodeIndexDelta(next, base)
      expect(delta.length).toBeLessThanOrEqual(maxIndexDeltaBytes(next.length))
      expect(applyIndexDelta(delta, base, next.length)).toEqual(encodeIndex(next))
    }),
    { seed: 1 },
  )
})

test('the delta is 60 bytes when one chunk changes in an index of 2,000 chunks', () => {
  const base = refsOf(Array.from({ length: 2000 }, (_, at) => at))
  expect(encodeIndexDelta(base.with(700, refsOf([9999])[0]!), base)).toHaveLength(3 * 8 + 36)
})

test.each([
  ['is too short', '0000000000000001'],
  ['is too long', '00000000ffffffff'],
  ['copies from beyond the base', '0000000100000002'],
  ['ends within a step', '000000000000000200'],
  ['ends within an entry', 'ffffffff0000000200'],
  ['has an empty step', '00000000000000000000000000000002'],
])('rejects a chunk index delta that %s', (_, hex) => {
  expect(() => applyIndexDelta(Buffer.from(hex, 'hex'), refsOf([1, 2]), 2)).toThrow(/does not match its base/)
})

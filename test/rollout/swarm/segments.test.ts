import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { MAX_RUN_BYTES } from '../../../daemon/images/transfer/wire.ts'
import { CHUNK, type ChunkRef, type Digest } from '../../../protocol/index.ts'
import { HEADROOM } from '../../../rollout/index.ts'
import { segmentsOf } from '../../../rollout/swarm/segments.ts'

const chunksOf = (lengths: readonly number[]): ChunkRef[] => lengths.map(length => ({ digest: '' as Digest, length }))

test('groups consecutive chunks into the longest allowed segments, each fitting in one network frame', async () => {
  const lengths = fc.array(fc.integer({ min: CHUNK.min, max: CHUNK.max }), { minLength: 1, maxLength: 50 })
  await fc.assert(
    fc.property(lengths, fc.integer({ min: 1, max: 300 }), (some, times) => {
      const chunks = chunksOf(Array.from({ length: times }, () => some).flat())
      const { firsts, longest } = segmentsOf(chunks)
      let bytes = 0
      const broken = chunks.findIndex(({ length }, at) => {
        const begins = firsts[at] === at
        const isRight = at === 0 ? begins : begins ? bytes + length > longest : firsts[at] === firsts[at - 1]
        bytes = (begins ? 0 : bytes) + length
        const frame = bytes + HEADROOM * (at - firsts[at]! + 1)
        return !isRight || frame > MAX_RUN_BYTES || (!begins && bytes > longest)
      })
      expect(broken).toBe(-1)
    }),
  )
})

test.each([
  { mib: 4, together: 1 },
  { mib: 64, together: 4 },
  { mib: 1024, together: 7 },
])('an image of $mib MiB has $together chunks of 64 KiB per segment', ({ mib, together }) => {
  const { firsts } = segmentsOf(chunksOf(Array.from({ length: mib * 16 }, () => 64 * 1024)))
  expect(firsts.lastIndexOf(0) + 1).toBe(together)
})

import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { sha256 } from '../../../protocol/index.ts'
import { verifyRun } from '../../../rollout/index.ts'

test('verifies a batch of chunks and returns the position of the first invalid one', async () => {
  const contents = fc.array(fc.uint8Array({ minLength: 2 }), { minLength: 1 })
  await fc.assert(
    fc.property(contents, fc.nat(), fc.nat(), (chunks, a, b) => {
      const index = chunks.map(bytes => ({ digest: sha256(bytes), length: bytes.byteLength }))
      const first = a % chunks.length
      const bad = first + (b % (chunks.length - first))
      const bytes = Buffer.concat(chunks.slice(first))
      const start = Buffer.concat(chunks.slice(first, bad)).byteLength
      expect(verifyRun(index, first, bytes)).toEqual(
        chunks.slice(first).map(each => ({ digest: sha256(each), bytes: Buffer.from(each) })),
      )
      expect(verifyRun(index, first, Buffer.alloc(0))).toEqual({ bad: first })
      expect(verifyRun(index, -1, bytes)).toEqual({ bad: -1 })
      expect(verifyRun(index, first, bytes.subarray(0, start + 1))).toEqual({ bad })
      expect(verifyRun(index, first, Buffer.concat([bytes, Buffer.of(0)]))).toEqual({ bad: chunks.length })
      bytes[start]! ^= 1
      expect(verifyRun(index, first, bytes)).toEqual({ bad })
    }),
  )
})

test("attaches the sender's checksums to verified chunks, even if there are fewer checksums than chunks", () => {
  const chunks = [1, 2, 3].map(byte => Buffer.of(byte))
  const index = chunks.map(bytes => ({ digest: sha256(bytes), length: 1 }))
  const told = Buffer.from('99fffffffe000000000102', 'hex').subarray(1)
  expect(verifyRun(index, 0, Buffer.concat(chunks), told)).toMatchObject(
    [0xffff_fffe, 0, undefined].map(checksum => ({ checksum })),
  )
})

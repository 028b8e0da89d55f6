import { createCipheriv } from 'node:crypto'
import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { CHUNK, chunks, sha256 } from '../../../protocol/index.ts'

/** Reproducible pseudo-random bytes: the AES-128-CTR key stream for a zero key and counter. */
const noise = (bytes: number): Buffer =>
  createCipheriv('aes-128-ctr', Buffer.alloc(16), Buffer.alloc(16)).update(Buffer.alloc(bytes))
const CONTENT = Buffer.concat([noise(1_500_000), Buffer.alloc(700_000), noise(300_000)])

/**
 * Splits `content` into chunks, and returns their lengths and the overall digest. The content arrives in buffers of the
 * given `sizes`, each of which is overwritten once the chunker has read it.
 */
async function cutUp(content: Buffer, sizes: readonly number[]): Promise<{ lengths: number[]; digest: string }> {
  async function* pieces(): AsyncGenerator<Uint8Array> {
    for (let at = 0, turn = 0; at < content.byteLength; turn++) {
      const piece = Buffer.from(content.subarray(at, at + (sizes[turn] ?? content.byteLength)))
      at += piece.byteLength
      yield piece
      piece.fill(1)
    }
  }
  const all: Buffer[] = []
  for await (const chunk of chunks(pieces())) all.push(Buffer.from(chunk))
  return { lengths: all.map(({ byteLength }) => byteLength), digest: sha256(Buffer.concat(all)) }
}

/**
 * The chunk lengths that every fleetd release must produce for CONTENT. Different lengths would break deduplication and
 * change image digests.
 */
const GOLDEN = [
  97524, 71869, 107719, 84011, 76136, 63241, 90346, 107435, 66269, 34070, 66662, 112670, 50291, 66614, 24728, 71772,
  67499, 70489, 68121, 69733, 262144, 262144, 213972, 92065, 71869, 107719, 22888,
]

test('chunk boundaries match the golden values for any input buffer sizes', async () => {
  const sizes = fc.array(fc.oneof(fc.nat(10), fc.nat(5 * CHUNK.max), fc.constantFrom(CHUNK.max, 4 * CHUNK.max)))
  await fc.assert(
    fc.property(sizes, async some => {
      expect(await cutUp(CONTENT, some)).toEqual({ lengths: GOLDEN, digest: sha256(CONTENT) })
    }),
    { numRuns: 30, examples: [[[]]] },
  )
})

test('empty input yields no chunks, and short input yields one', async () => {
  expect((await cutUp(Buffer.alloc(0), [])).lengths).toEqual([])
  for (const length of [1, CHUNK.min]) expect((await cutUp(noise(length), [])).lengths).toEqual([length])
})

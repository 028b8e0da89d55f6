import { encode } from '@msgpack/msgpack'
import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { decodeMap } from '../../../../daemon/api/serf/codec.ts'
import { createFramer } from '../../../../daemon/api/serf/framer.ts'
import { FleetError } from '../../../../protocol/index.ts'

const LIMIT = 4096

/** Feeds `bytes` to a framer in pieces and returns the frames. */
function cut(bytes: Uint8Array, pieces: readonly number[], limit = LIMIT): Uint8Array[] {
  const framer = createFramer(() => limit)
  const values: Uint8Array[] = []
  let at = 0
  for (const size of [...pieces, bytes.byteLength]) {
    values.push(...framer(bytes.subarray(at, at + size)))
    at = Math.min(bytes.byteLength, at + size)
  }
  return values
}

const leaf = fc.oneof(
  fc.string(),
  fc.uint8Array({ maxLength: 300 }),
  fc.integer(),
  fc.maxSafeInteger(),
  fc.double(),
  fc.boolean(),
  fc.constant(null),
)
const value = fc.oneof(
  leaf,
  fc.array(leaf, { maxLength: 40 }),
  fc.dictionary(
    fc.string({ minLength: 1 }).filter(key => key !== '__proto__'),
    fc.oneof(leaf, fc.array(leaf)),
    {
      maxKeys: 20,
    },
  ),
)
const pieces = fc.array(fc.integer({ min: 0, max: 64 }), { maxLength: 200 })

test('reassembles values in order wherever the stream is split', async () => {
  await fc.assert(
    fc.property(fc.array(value, { maxLength: 8 }), pieces, (values, sizes) => {
      const encoded = values.map(one => encode(one))
      const whole = new Uint8Array(Buffer.concat(encoded))
      expect(cut(whole, sizes, 1 << 20)).toEqual(encoded.map(bytes => new Uint8Array(bytes)))
    }),
  )
})

test('the framer and decoder throw only FleetError on arbitrary bytes', async () => {
  await fc.assert(
    fc.property(fc.uint8Array({ maxLength: 600 }), pieces, (bytes, sizes) => {
      try {
        for (const one of cut(bytes, sizes, 512)) {
          expect(one.byteLength).toBeLessThanOrEqual(512)
          decodeMap(one)
        }
      } catch (error) {
        expect(error).toBeInstanceOf(FleetError)
      }
    }),
    { numRuns: 2_000 },
  )
})

test('produces the same frames or error for arbitrary bytes, regardless of how they are split', async () => {
  const outcome = (bytes: Uint8Array, sizes: readonly number[]): unknown => {
    try {
      return cut(bytes, sizes, 512).map(one => Buffer.from(one).toString('hex'))
    } catch (error) {
      return (error as FleetError).code
    }
  }
  await fc.assert(
    fc.property(fc.uint8Array({ maxLength: 300 }), pieces, (bytes, sizes) => {
      expect(outcome(bytes, sizes)).toEqual(outcome(bytes, []))
    }),
    { numRuns: 1_000 },
  )
})

test('rejects an oversized value as soon as its length prefix arrives', () => {
  for (const announced of ['db7fffffff', 'c6ffffffff', 'ddffffffff', 'dfffffffff', 'da1001']) {
    expect(() => [...createFramer(() => LIMIT)(Buffer.from(announced, 'hex'))]).toThrow('over the limit of 4096 bytes')
  }
})

test('accepts many small values in one read even if together they exceed the size limit', () => {
  const small = encode(['abc'])
  const many = Buffer.concat(Array<Uint8Array>(10_000).fill(small))
  expect(cut(many, [])).toHaveLength(10_000)
})

test('rejects MessagePack extension types, the reserved tag and deep nesting', () => {
  const refused = (hex: string, why: string): void =>
    expect(() => [...createFramer(() => LIMIT)(Buffer.from(hex, 'hex'))]).toThrow(why)
  for (const tag of ['c1', 'c7', 'c8', 'c9', 'd4', 'd5', 'd6', 'd7', 'd8']) refused(`${tag}00000000`, 'extension type')
  refused('919191919190', 'nested deeper than 4')
})

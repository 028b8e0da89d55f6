import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { ALL_BUCKETS, BUCKETS, PARTS_BYTES } from '../../../membership/state/digest-tree.ts'
import { decodeFrame, decodeGossip, encodeFrame, encodeGossip, type Frame } from '../../../membership/state/frames.ts'
import { type Digest, decode, encode, FleetError, LIMITS } from '../../../protocol/index.ts'
import { nodeNumber } from '../support.ts'

const word = fc.integer({ min: 0, max: 0xffff_ffff })
const node = fc.integer({ min: 0, max: 9 }).map(nodeNumber)
const digest = fc
  .uint8Array({ minLength: 32, maxLength: 32 })
  .map(bytes => Buffer.from(bytes).toString('hex') as Digest)
const rank = fc.tuple(fc.maxSafeNat(), fc.constantFrom(0 as const, 1 as const), fc.maxSafeNat(), word)
const key = fc.record({
  node,
  record: rank,
  healthReport: fc.option(rank),
  claims: fc.array(word, { maxLength: 3 }),
})
const kind = fc.constantFrom(
  'record' as const,
  'vitals' as const,
  'suspicion' as const,
  'dismissal' as const,
  'document' as const,
)
const item = fc.tuple(kind, fc.uint8Array())
const members = fc.array(key, { maxLength: 5 })
const documents = fc.array(digest, { maxLength: 5 })
const single = (max: number, min = -max) => fc.float({ min, max, noNaN: true })
const coordinate = fc.record({
  vector: fc.array(single(10), { minLength: 8, maxLength: 8 }),
  error: single(1.5, 0),
  adjustment: single(10),
  height: single(10, 0),
})
const frame: fc.Arbitrary<Frame> = fc.oneof(
  fc.record({ type: fc.constant('probe' as const), serial: word }),
  fc.record({ type: fc.constant('ack' as const), serial: word, coordinate }),
  fc.record({ type: fc.constant('relay' as const), serial: word, subject: node }),
  fc.record({ type: fc.constant('relayed' as const), serial: word, alive: fc.boolean() }),
  fc.record({
    type: fc.constant('digest' as const),
    digests: fc.array(fc.integer(), { minLength: 2 * BUCKETS, maxLength: 2 * BUCKETS }),
  }),
  fc.record({
    type: fc.constant('keys' as const),
    buckets: fc.array(fc.integer({ min: 0, max: ALL_BUCKETS - 1 }), { maxLength: BUCKETS }),
    members,
    documents,
  }),
  fc.record({
    type: fc.constant('parts' as const),
    buckets: fc.array(
      fc.tuple(fc.nat(BUCKETS - 1), fc.uint8Array({ minLength: PARTS_BYTES, maxLength: PARTS_BYTES })),
      { maxLength: 3 },
    ),
  }),
  fc.record({ type: fc.constant('offer' as const), members, documents }),
  fc.record({ type: fc.constant('want' as const), members: fc.array(node), documents }),
  fc.record({ type: fc.constant('items' as const), items: fc.array(item), last: fc.boolean() }),
)

/** Recursively converts Buffers to Uint8Arrays. Decoding returns Buffers, which toEqual treats as a different type. */
const bytesAlike = (value: unknown): unknown =>
  value instanceof Uint8Array ? Uint8Array.from(value) : Array.isArray(value) ? value.map(bytesAlike) : fields(value)
const fields = (value: unknown): unknown =>
  typeof value === 'object' && value !== null
    ? Object.fromEntries(Object.entries(value).map(([key, each]) => [key, bytesAlike(each)]))
    : value

test('round-trips every frame type', async () => {
  await fc.assert(
    fc.property(frame, each => {
      expect(bytesAlike(decodeFrame(encodeFrame(each)))).toEqual(bytesAlike(each))
    }),
  )
})

test('round-trips every gossip message kind', async () => {
  await fc.assert(
    fc.property(item, each => {
      expect(bytesAlike(decodeGossip(encodeGossip(...each)))).toEqual(bytesAlike(each))
    }),
  )
})

test('throws only FleetError on malformed input', async () => {
  const refused = (bytes: Uint8Array): void => {
    try {
      decodeFrame(bytes)
    } catch (error) {
      expect(error).toBeInstanceOf(FleetError)
    }
  }
  await fc.assert(fc.property(fc.uint8Array({ maxLength: 200 }), refused))
  await fc.assert(
    fc.property(
      fc.json().map(text => encode(JSON.parse(text))),
      refused,
    ),
  )
  // A frame with one byte changed must either decode or be rejected with a FleetError.
  await fc.assert(
    fc.property(frame, fc.nat(), fc.nat({ max: 255 }), (each, at, byte) => {
      const bytes = Uint8Array.from(encodeFrame(each))
      bytes[at % bytes.length] = byte
      refused(bytes)
    }),
  )
})

test.each([
  ['an unknown type', ['hello', 1]],
  ['the type "constructor"', ['constructor', 1]],
  ['a serial past 32 bits', ['probe', 2 ** 33]],
  ['a non-numeric serial', ['probe', 'x']],
  ['no coordinate', ['ack', 1]],
  ['a coordinate that is too short', ['ack', 1, new Uint8Array(43)]],
  ['a coordinate of NaN', ['ack', 1, new Uint8Array(44).fill(0xff)]],
  ['too few digests', ['digest', [1, 2]]],
  ['an out-of-range bucket', ['keys', [ALL_BUCKETS], [], []]],
  ['a nested sub-bucket', ['parts', [[BUCKETS, new Uint8Array(PARTS_BYTES)]]]],
  ['too few sub-bucket digests', ['parts', [[0, new Uint8Array(PARTS_BYTES - 8)]]]],
  ['a key without a record', ['offer', [['x', null, null, []]], []]],
  ['a non-numeric claim', ['offer', [['x', [1, 0, 1, 1], null, ['y']]], []]],
  ['a malformed statement kind', ['items', [['no kind', new Uint8Array(1)]], true]],
  ['a request for 5,000 members', ['want', Array.from({ length: 5_000 }, () => 'x'), []]],
  ['one element too many', ['probe', 1, 2]],
])('rejects a frame with %s as corrupt', (_what, value) => {
  expect(() => decodeFrame(encode(value))).toThrow(expect.objectContaining({ code: 'corrupt' }))
})

test('rejects an oversized frame before decoding it', () => {
  expect(() => decodeFrame(new Uint8Array(LIMITS.linkFrame + 1))).toThrow(
    expect.objectContaining({ code: 'too-large' }),
  )
  expect(() => decode(new Uint8Array(2), 1)).toThrow(expect.objectContaining({ code: 'too-large' }))
})

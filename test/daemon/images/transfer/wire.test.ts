import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import {
  decodeMessage,
  encodeMessage,
  encodeRunInPlace,
  RUN_HEAD_BYTES,
  runTail,
  type SwarmMessage,
} from '../../../../daemon/images/transfer/wire.ts'
import { decode, encode, FleetError } from '../../../../protocol/index.ts'
import { HEADROOM } from '../../../../rollout/index.ts'

test('encoding a chunk batch in place is equivalent to the regular encoding', () => {
  expect(RUN_HEAD_BYTES).toBeLessThanOrEqual(HEADROOM)
  for (const [index, length] of [
    [0, 0],
    [127, 1],
    [65_536, 70_000],
    [4_000_000, 262_144],
  ] as const) {
    const bytes = Buffer.alloc(HEADROOM + length + runTail(2), 7).subarray(HEADROOM, HEADROOM + length)
    const checksums = Buffer.from('00000001fffffffe', 'hex')
    expect(Buffer.from(encodeMessage(decodeMessage(encodeRunInPlace(index, bytes, [1, 0xffff_fffe]))))).toEqual(
      Buffer.from(encodeMessage({ type: 'chunk', index, bytes, checksums })),
    )
  }
})

test('a randomly corrupted chunk batch is either rejected or decoded exactly as msgpack decodes it', async () => {
  const made = encodeRunInPlace(
    9,
    Buffer.alloc(RUN_HEAD_BYTES + 3 + runTail(2), 7).subarray(RUN_HEAD_BYTES, RUN_HEAD_BYTES + 3),
    [1, 2],
  )
  const changes = fc.array(fc.tuple(fc.nat(made.byteLength - 1), fc.oneof(fc.nat(12), fc.nat(255))), { maxLength: 2 })
  const lengths = fc.oneof(fc.constant(made.byteLength), fc.nat(made.byteLength + 2))
  await fc.assert(
    fc.property(changes, lengths, (some, length) => {
      const frame = Buffer.concat([made], length)
      for (const [at, byte] of some) frame[at] = byte
      let message: SwarmMessage
      try {
        message = decodeMessage(frame)
      } catch (error) {
        return void expect(error).toBeInstanceOf(FleetError)
      }
      const [type, index, bytes, checksums] = decode(frame, length) as unknown[]
      expect(message).toEqual({ type, index, bytes, ...(checksums instanceof Uint8Array && { checksums }) })
    }),
    { numRuns: 5_000 },
  )
})

test('decodes a chunk message whose checksum field is absent or of an unknown type', () => {
  const bytes = Buffer.of(1, 2)
  for (const more of [[], ['what a later version says']])
    expect(decodeMessage(encode(['chunk', 3, bytes, ...more]))).toStrictEqual({ type: 'chunk', index: 3, bytes })
})

import { expect, test } from 'vitest'
import { decodeMessage, encodeMessage, encodeRunAround, RUN_HEAD, runTail } from '../../../daemon/images/wire.ts'
import { encode } from '../../../protocol/index.ts'
import { HEADROOM } from '../../../rollout/index.ts'

test('a run that is sent from where it was read is the message that it would be otherwise', () => {
  expect(RUN_HEAD).toBeLessThanOrEqual(HEADROOM)
  for (const [index, length] of [
    [0, 0],
    [127, 1],
    [65_536, 70_000],
    [4_000_000, 262_144],
  ] as const) {
    const bytes = Buffer.alloc(HEADROOM + length + runTail(2), 7).subarray(HEADROOM, HEADROOM + length)
    const checksums = Buffer.from('00000001fffffffe', 'hex')
    expect(Buffer.from(encodeMessage(decodeMessage(encodeRunAround(index, bytes, [1, 0xffff_fffe]))))).toEqual(
      Buffer.from(encodeMessage({ type: 'chunk', index, bytes, checksums })),
    )
  }
})

test('a chunk needs no checksums, and what stands in their place and is none is passed over', () => {
  const bytes = Buffer.of(1, 2)
  for (const more of [[], ['what a later version says']])
    expect(decodeMessage(encode(['chunk', 3, bytes, ...more]))).toStrictEqual({ type: 'chunk', index: 3, bytes })
})

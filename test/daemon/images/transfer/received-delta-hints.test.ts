import { randomBytes } from 'node:crypto'
import { expect, test } from 'vitest'
import { createReceivedHints } from '../../../../daemon/images/transfer/received-delta-hints.ts'
import { MAX_HINT_BYTES, MAX_HINTS } from '../../../../daemon/images/transfer/wire.ts'
import { millis, namesOf, piecesOf, SALT_BYTES } from '../../../../protocol/index.ts'
import { nodeNumber } from '../../../membership/support.ts'

const [PEER, OTHER] = [nodeNumber(2), nodeNumber(3)]
const salt = Buffer.alloc(SALT_BYTES, 7)
const chunk = randomBytes(80_000)
const names = namesOf(salt, piecesOf(chunk))
const long = Buffer.concat([names, Buffer.alloc(MAX_HINT_BYTES - names.byteLength)])
const like = (index: number, of: Uint8Array = names) => ({ type: 'like', index, salt, names: of }) as const

test("applies one memory limit to a peer's delta-encoding hashes across all of its channels", () => {
  let now = 0
  const heard = createReceivedHints(() => millis(now))
  const channels = Array.from({ length: 8 }, () => heard.of(PEER))
  for (const channel of channels) for (let index = 0; index < 10; index++) channel.hear(like(index, long))
  const kept = (): number => {
    let count = 0
    for (const channel of channels)
      for (let index = 0; index < 10; index++) {
        now += 60_000
        if (channel.patch(index, chunk) !== undefined) count += 1
      }
    return count
  }
  expect(kept()).toBe(Math.floor((256 * 1024) / (256 + MAX_HINT_BYTES)))
  for (const channel of channels) for (let index = 0; index < 10; index++) channel.hear(like(index, long))
  for (const channel of channels) channel.close()
  const again = heard.of(PEER)
  again.hear(like(1))
  expect(again.patch(1, chunk)).toBeDefined()
  expect(again.patch(1, chunk)).toBeUndefined()
})

test('remembers at most MAX_HINTS delta transfer hints for each channel to a peer', () => {
  const channel = createReceivedHints(() => millis(0)).of(PEER)
  for (let index = 0; index <= MAX_HINTS; index++) channel.hear(like(index, names.subarray(0, 8 * 8)))
  channel.hear(like(0))
  expect(channel.patch(MAX_HINTS, chunk)).toBeUndefined()
  expect(channel.patch(MAX_HINTS - 1, chunk)).toBeDefined()
  channel.forget(1)
  expect(channel.patch(1, chunk)).toBeUndefined()
})

test('rate-limits patch computation per peer, across channels', () => {
  let now = 1_000_000
  const heard = createReceivedHints(() => millis(now))
  const patched = (peer: typeof PEER): number => {
    const channel = heard.of(peer)
    let count = 0
    for (let at = 0; at < 1_000; at++) {
      channel.hear(like(at % 10))
      if (channel.patch(at % 10, chunk) !== undefined) count += 1
    }
    channel.close()
    return count
  }
  const most = Math.floor((16 * 2 ** 20) / chunk.byteLength)
  expect(patched(PEER)).toBe(most)
  expect(patched(PEER)).toBe(0)
  expect(patched(OTHER)).toBe(most)
  now += 10_000
  expect(patched(PEER)).toBe(most)
})

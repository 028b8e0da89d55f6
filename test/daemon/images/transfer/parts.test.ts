import { randomBytes } from 'node:crypto'
import { crc32 } from 'node:zlib'
import { expect, test } from 'vitest'
import { download } from '../../../../daemon/images/transfer/download.ts'
import { createPacer, type Pacer } from '../../../../daemon/images/transfer/pacer.ts'
import { createPartReader } from '../../../../daemon/images/transfer/parts.ts'
import { createReceivedHints } from '../../../../daemon/images/transfer/received-delta-hints.ts'
import type { Throttle, ThrottleLimits } from '../../../../daemon/images/transfer/throttle.ts'
import { createTraffic } from '../../../../daemon/images/transfer/traffic.ts'
import { serve } from '../../../../daemon/images/transfer/upload.ts'
import { decodeMessage, encodeMessage, type SwarmMessage } from '../../../../daemon/images/transfer/wire.ts'
import { createWriteWindow } from '../../../../daemon/images/transfer/write-window.ts'
import type { Channel, Network } from '../../../../daemon/network/index.ts'
import { CHUNK, type ChunkRef, millis, seededRandom, sha256 } from '../../../../protocol/index.ts'
import {
  createBudgetTracker,
  createSuperSeeder,
  type ImageStore,
  type StoredImage,
  verifyChunk,
} from '../../../../rollout/index.ts'
import { nodeNumber } from '../../../membership/support.ts'
import { memoryChannel } from '../../../support/memory-channel.ts'
import { quiet } from '../../network/support.ts'
import { chunksIn, throttled, unpaced, unthrottled } from './support.ts'

const [SELF, PEER] = [nodeNumber(1), nodeNumber(2)]
const contents = Array.from({ length: 6 }, () => randomBytes(40_000))
const indexOf = (chunks: readonly Uint8Array[]): readonly ChunkRef[] =>
  chunks.map(bytes => ({ digest: sha256(bytes), length: bytes.byteLength }))
const index = indexOf(contents)

const storeOf = (image: StoredImage, chunks: readonly Uint8Array[]) => {
  const held = new Map(chunks.map(bytes => [sha256(bytes), verifyChunk(sha256(bytes), bytes)!]))
  const store = {
    image: () => image,
    images: () => [image],
    ...chunksIn(held),
  } as Partial<ImageStore> as ImageStore
  return { held, store }
}

/** Fetches the image over one channel. Returns the messages in order and the stored chunks. */
async function transfer(
  up: Throttle,
  down: Throttle,
  pacer: Pacer = unpaced,
  chunks: readonly Uint8Array[] = contents,
) {
  const image = {
    digest: sha256(Buffer.from('image')),
    index: indexOf(chunks),
    manifest: { name: 'shop', version: '1' },
  } as StoredImage
  const said: SwarmMessage[] = []
  const [ours, theirs] = memoryChannel(SELF, PEER, (_from, _to, action) => setImmediate(action))
  const tapped = (channel: Channel): Channel => ({
    ...channel,
    send(frame) {
      said.push(decodeMessage(frame))
      return channel.send(frame)
    },
  })
  const shared = { traffic: createTraffic(), log: quiet }
  void serve(tapped(theirs), {
    ...shared,
    store: storeOf(image, chunks).store,
    throttle: up,
    hints: createReceivedHints(() => millis(Date.now())),
    superSeederOf: ({ index }) => createSuperSeeder(index.length),
    opened: () => () => {},
  })
  const { held, store } = storeOf(image, [])
  await download(
    {
      ...shared,
      image,
      store,
      throttle: down,
      pacer,
      random: seededRandom(1),
      stored() {},
      progressed() {},
      network: { self: SELF, links: () => [], openChannel: async () => tapped(ours) } as unknown as Network,
      writeWindow: createWriteWindow(),
      providers: () => [PEER],
      isNear: () => true,
      now: () => millis(Date.now()),
    },
    AbortSignal.timeout(20_000),
  )
  return { said, held }
}
const limitOf = (change: Partial<ThrottleLimits>): Throttle =>
  throttled(() => ({ zones: {}, budget: undefined, ...change }))

test('sends whole chunks without flow control messages when there is no rate limit', async () => {
  const { said, held } = await transfer(unthrottled, unthrottled)
  expect([...held.keys()].sort()).toEqual(index.map(({ digest }) => digest).sort())
  expect(new Set(said.map(({ type }) => type))).toEqual(new Set(['open', 'bitmap', 'request', 'chunk']))
})

test('stores chunks with the checksums that the sender supplied', async () => {
  const { held } = await transfer(unthrottled, unthrottled)
  expect(index.map(({ digest }) => held.get(digest)?.checksum)).toEqual(contents.map(bytes => crc32(bytes)))
})

test.each([
  ['global', { total: 200_000 }],
  ['per-zone', { zones: { far: 200_000 } }],
] as const)('splits chunks into parts and reassembles them under a %s upload limit', async (_, limits) => {
  const { said, held } = await transfer(limitOf(limits), unthrottled)
  for (const { digest } of index) expect(held.has(digest)).toBe(true)
  const types = new Set(said.map(({ type }) => type))
  expect(types.has('part')).toBe(true)
  expect(types.has('chunk')).toBe(false)
  for (const message of said) if (message.type === 'part') expect(message.bytes.byteLength).toBeLessThan(10_000)
})

/** 3 MB of compressible text. On a fast link without rate limits, a sender would compress only the first MiB. */
const text = Array.from({ length: 48 }, (_, at) => Buffer.alloc(64_000, `line of chunk ${at}\n`))
const BUDGET = { bytes: 100_000_000, window: 86_400_000 }

test.each([
  ["the sender's budget", { budget: BUDGET }, {}],
  ["the receiver's budget", {}, { budget: BUDGET }],
  ["the sender's rate limit", { total: 1e9 }, {}],
  ["the receiver's rate limit for a zone", {}, { zones: { far: 1e9 } }],
] as const)('compresses every chunk, even on a fast link, if the transfer is subject to %s', async (_, up, down) => {
  const { said, held } = await transfer(limitOf(up), limitOf(down), unpaced, text)
  expect(held.size).toBe(text.length)
  const sent = said.reduce((sum, message) => sum + encodeMessage(message).byteLength, 0)
  expect(sent).toBeLessThan(text[0]!.byteLength)
})

test('counts the compressed bytes received, not the flow control credit, against the download budget', async () => {
  const tracker = createBudgetTracker()
  const down = throttled(() => ({ zones: {}, budget: BUDGET }), tracker)
  const { said } = await transfer(unthrottled, down, unpaced, text.slice(0, 8))
  const came = said.reduce((sum, message) => sum + (message.type === 'part' ? message.bytes.byteLength : 0), 0)
  expect(tracker.spent().bytes).toBeGreaterThanOrEqual(came)
  expect(tracker.spent().bytes).toBeLessThan(text[0]!.byteLength)
})

test('under a download limit, the sender never exceeds its granted credit', async () => {
  const { said, held } = await transfer(unthrottled, limitOf({ total: 200_000 }))
  for (const { digest } of index) expect(held.has(digest)).toBe(true)
  let credit = 0
  for (const message of said) {
    if (message.type === 'credit') credit += message.bytes!
    if (message.type === 'part') credit -= message.bytes.byteLength
    expect(credit).toBeGreaterThanOrEqual(0)
    expect(message.type).not.toBe('chunk')
  }
})

test('throttles a new connection at first, and lifts the limit once the connection proves fast', async () => {
  const many = Array.from({ length: 40 }, () => randomBytes(40_000))
  const { said, held } = await transfer(
    unthrottled,
    unthrottled,
    createPacer(() => millis(Date.now())),
    many,
  )
  for (const bytes of many) expect(held.has(sha256(bytes))).toBe(true)
  const freed = said.findIndex(message => message.type === 'credit' && message.bytes === null)
  const [before, after] = [said.slice(0, freed), said.slice(freed)]
  let credit = 0
  let most = 0
  for (const message of before) {
    if (message.type === 'credit') credit += message.bytes!
    if (message.type === 'part') credit -= message.bytes.byteLength
    expect(credit).toBeGreaterThanOrEqual(0)
    expect(message.type).not.toBe('chunk')
    most = Math.max(most, credit)
  }
  expect(most).toBeGreaterThan(32 * 1024)
  expect(said.find(message => message.type === 'credit' && message.bytes !== 0)).toEqual({
    type: 'credit',
    bytes: 1_400,
  })
  expect(after.some(({ type }) => type === 'chunk')).toBe(true)
})

test('starts sending whole chunks when the rate limit is lifted during a transfer', async () => {
  let limits: ThrottleLimits = { total: 10_000, zones: {}, budget: undefined }
  const lifted = setTimeout(() => {
    limits = { zones: {}, budget: undefined }
  }, 300)
  const { said, held } = await transfer(
    unthrottled,
    throttled(() => limits),
  )
  clearTimeout(lifted)
  for (const { digest } of index) expect(held.has(digest)).toBe(true)
  expect(said.some(({ type }) => type === 'part')).toBe(true)
  expect(said).toContainEqual({ type: 'credit', bytes: null })
  expect(said.some(({ type }) => type === 'chunk')).toBe(true)
})

test('rejects a message sent in parts if it is too large, has an empty part or is not a chunk', () => {
  const half = new Uint8Array(CHUNK.max / 2 + 32)
  const endless = createPartReader()
  expect(endless.take({ type: 'part', last: false, bytes: half })).toBeUndefined()
  expect(endless.take({ type: 'part', last: false, bytes: half })).toBeUndefined()
  expect(() => endless.take({ type: 'part', last: false, bytes: Uint8Array.of(1) })).toThrow(
    /oversized multi-part message/,
  )
  const empty = { type: 'part', last: false, bytes: new Uint8Array() } as const
  expect(() => createPartReader().take(empty)).toThrow()
  const other = encodeMessage({ type: 'has', indexes: [1] })
  expect(() => createPartReader().take({ type: 'part', last: true, bytes: other })).toThrow(/is not a chunk/)
  const nested = encodeMessage({ type: 'part', last: true, bytes: other })
  expect(() => createPartReader().take({ type: 'part', last: true, bytes: nested })).toThrow(/is not a chunk/)
})

test('reassembles a maximum-size chunk from one-byte parts, then reads the next chunk', () => {
  const bytes = randomBytes(CHUNK.max)
  const frame = encodeMessage({ type: 'chunk', index: 70_000, bytes })
  const reader = createPartReader()
  for (let at = 0; at < frame.byteLength - 1; at++)
    reader.take({ type: 'part', last: false, bytes: frame.subarray(at, at + 1) })
  expect(reader.take({ type: 'part', last: true, bytes: frame.subarray(-1) })).toEqual({
    type: 'chunk',
    index: 70_000,
    bytes,
  })
  const next = encodeMessage({ type: 'chunk', index: 1, bytes: Buffer.from('next') })
  expect(reader.take({ type: 'part', last: true, bytes: next })).toMatchObject({ index: 1, bytes: Buffer.from('next') })
})

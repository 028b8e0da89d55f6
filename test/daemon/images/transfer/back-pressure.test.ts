import { setImmediate as nextTurn } from 'node:timers/promises'
import { expect, test } from 'vitest'
import { download } from '../../../../daemon/images/transfer/download.ts'
import { createReceivedHints } from '../../../../daemon/images/transfer/received-delta-hints.ts'
import { createTraffic } from '../../../../daemon/images/transfer/traffic.ts'
import { type PeerUpload, serve } from '../../../../daemon/images/transfer/upload.ts'
import {
  decodeMessage,
  encodeMessage,
  MAX_INDEXES,
  type SwarmMessage,
} from '../../../../daemon/images/transfer/wire.ts'
import { createWriteWindow } from '../../../../daemon/images/transfer/write-window.ts'
import type { Channel, Network } from '../../../../daemon/network/index.ts'
import { unpooledMemory } from '../../../../daemon/network/streams/frame-memory.ts'
import { type ChunkRef, type Digest, millis, seededRandom, sha256 } from '../../../../protocol/index.ts'
import { createSuperSeeder, type ImageStore, type StoredImage } from '../../../../rollout/index.ts'
import { nodeNumber } from '../../../membership/support.ts'
import { eventually } from '../../../support/wait.ts'
import { quiet } from '../../network/support.ts'
import { unpaced, unthrottled } from './support.ts'

const [SELF, PEER] = [nodeNumber(1), nodeNumber(2)]
const contents = Array.from({ length: 500 }, (_, at) => Buffer.from(`chunk ${at}`))
const index: readonly ChunkRef[] = contents.map(bytes => ({ digest: sha256(bytes), length: bytes.byteLength }))
const image = { digest: sha256(Buffer.from('image')), index, manifest: { name: 'shop', version: '1' } } as StoredImage

/** A channel whose peer sends `messages`. Each send completes when `take` resolves. */
function channel(messages: AsyncIterable<SwarmMessage>, take: () => Promise<void>) {
  const sent: SwarmMessage[] = []
  let read = 0
  const made: Channel = {
    peer: PEER,
    receivedBytes: 0,
    memory: unpooledMemory,
    frames: (async function* () {
      for await (const message of messages) {
        read += 1
        yield encodeMessage(message)
      }
    })(),
    async send(frame) {
      sent.push(decodeMessage(frame))
      await take()
    },
    close() {},
  }
  return { channel: made, sent, read: () => read }
}

const never = new Promise<never>(() => {})

test('stops reading from a peer that sends chunks faster than the disk writes them', async () => {
  const flood = channel(
    (async function* () {
      yield { type: 'bitmap', has: new Uint8Array(63).fill(255), patches: false } as const
      for (const [at, bytes] of contents.entries()) yield { type: 'chunk', index: at, bytes } as const
    })(),
    async () => {},
  )
  let putting = 0
  const put = () => {
    putting += 1
    return never
  }
  const stop = new AbortController()
  const done = download(
    {
      image,
      store: { has: () => false, putCold: put } as unknown as ImageStore,
      network: { self: SELF, links: () => [], openChannel: async () => flood.channel } as unknown as Network,
      traffic: createTraffic(),
      throttle: unthrottled,
      pacer: unpaced,
      writeWindow: createWriteWindow(),
      providers: () => [PEER],
      isNear: () => true,
      now: () => millis(Date.now()),
      random: seededRandom(1),
      log: quiet,
      stored() {},
      progressed() {},
    },
    stop.signal,
  )
  await eventually('chunks on their way to the disk', () => putting >= 192)
  for (let turn = 0; turn < 100; turn++) await nextTurn()
  // The 12 MiB limit on pending disk writes allows 192 chunks, because each counts as at least 64 KiB.
  expect(putting).toBe(192)
  expect(flood.read()).toBe(193)
  stop.abort()
  await expect(done).rejects.toMatchObject({ code: 'timeout' })
})

test.each([
  ['before the image is open', 1, false],
  ['for a negative chunk index', -1, true],
  ['for a chunk index past the end', 500, true],
])('stops serving a peer that asks for delta encoding %s', async (_, index, open) => {
  const bad = channel(
    (async function* () {
      if (open) yield { type: 'open', image: image.digest, accepts: [] } as const
      yield { type: 'like', index, salt: new Uint8Array(8), names: new Uint8Array(8) } as const
      await never
    })(),
    async () => {},
  )
  await serve(bad.channel, {
    store: { image: (_: Digest) => image, has: () => false } as unknown as ImageStore,
    traffic: createTraffic(),
    throttle: unthrottled,
    hints: createReceivedHints(() => millis(Date.now())),
    log: quiet,
    superSeederOf: ({ index }) => createSuperSeeder(index.length),
    opened: () => () => {},
  })
  expect(bad.read()).toBe(open ? 2 : 1)
})

test('batches chunk announcements while a peer is not reading', async () => {
  let reads = (): void => {}
  let reading = Promise.resolve()
  const deaf = channel(
    (async function* () {
      yield { type: 'open', image: image.digest, accepts: [] } as const
      await never
    })(),
    () => reading,
  )
  let upload: PeerUpload | undefined
  void serve(deaf.channel, {
    store: { image: (_: Digest) => image, has: () => false } as unknown as ImageStore,
    traffic: createTraffic(),
    throttle: unthrottled,
    hints: createReceivedHints(() => millis(Date.now())),
    log: quiet,
    superSeederOf: ({ index }) => createSuperSeeder(index.length),
    opened(given) {
      upload = given
      return () => {}
    },
  })
  await eventually('the bitmap', () => deaf.sent.length === 1)
  reading = new Promise(resolve => {
    reads = resolve
  })
  upload!.announce(0, false)
  await eventually('the first news', () => deaf.sent.length === 2)
  for (let at = 1; at < MAX_INDEXES + 10; at++) upload!.announce(at, false)
  for (let turn = 0; turn < 100; turn++) await nextTurn()
  expect(deaf.sent).toHaveLength(2)
  reading = Promise.resolve()
  reads()
  await eventually('the rest', () => deaf.sent.length === 4)
  const told = deaf.sent.slice(1).flatMap(message => (message.type === 'has' ? message.indexes : []))
  expect(told).toEqual(Array.from({ length: MAX_INDEXES + 10 }, (_, at) => at))
})

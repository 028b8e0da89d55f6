import { randomBytes } from 'node:crypto'
import type { Logger } from 'pino'
import { describe, expect, test } from 'vitest'
import { createDeltaHints } from '../../../../daemon/images/transfer/delta-hints.ts'
import { download } from '../../../../daemon/images/transfer/download.ts'
import { createReceivedHints } from '../../../../daemon/images/transfer/received-delta-hints.ts'
import { createTraffic } from '../../../../daemon/images/transfer/traffic.ts'
import { serve } from '../../../../daemon/images/transfer/upload.ts'
import { decodeMessage, encodeMessage, MAX_HINTS, type SwarmMessage } from '../../../../daemon/images/transfer/wire.ts'
import { createWriteWindow } from '../../../../daemon/images/transfer/write-window.ts'
import type { Channel, Network } from '../../../../daemon/network/index.ts'
import { unpooledMemory } from '../../../../daemon/network/streams/frame-memory.ts'
import { type Digest, decode, encode, LIMITS, millis, seededRandom, sha256 } from '../../../../protocol/index.ts'
import { createSuperSeeder, type ImageStore, type StoredImage, verifyChunk } from '../../../../rollout/index.ts'
import { nodeNumber } from '../../../membership/support.ts'
import { bytesNamed } from '../../../support/bytes.ts'
import { memoryChannel } from '../../../support/memory-channel.ts'
import { eventually } from '../../../support/wait.ts'
import { quiet } from '../../network/support.ts'
import { chunksIn, unpaced, unthrottled } from './support.ts'

// Tests that data shared with a stored image version is not transferred again, even within a changed chunk.

const [SELF, PEER] = [nodeNumber(1), nodeNumber(2)]
const old = Array.from({ length: 12 }, (_, at) => bytesNamed(`chunk ${at}`, 60_000))
const edited = (bytes: Uint8Array): Buffer => {
  const next = Buffer.from(bytes)
  next.set(bytesNamed('edit', 1_000), 20_000)
  return next
}
const nextOf = (chunks: readonly Buffer[], every: number): Buffer[] =>
  chunks.map((bytes, at) => (at % every === 1 ? edited(bytes) : bytes))
const next = nextOf(old, 4)
const sizeOf = (chunks: readonly Uint8Array[]): number => chunks.reduce((sum, { byteLength }) => sum + byteLength, 0)
const changed = next.filter(bytes => !old.includes(bytes as Buffer<ArrayBuffer>))

const imageOf = (version: string, chunks: readonly Uint8Array[]) =>
  ({
    digest: sha256(Buffer.from(version)),
    index: chunks.map(bytes => ({ digest: sha256(bytes), length: bytes.byteLength })),
    manifest: { name: 'shop', version },
  }) as unknown as StoredImage

function storeOf(images: readonly StoredImage[], chunks: readonly Uint8Array[]) {
  const held = new Map(chunks.map(bytes => [sha256(bytes), verifyChunk(sha256(bytes), bytes)!]))
  const store = {
    images: () => images,
    image: (digest: Digest) => images.find(each => each.digest === digest),
    ...chunksIn(held),
  } as Partial<ImageStore> as ImageStore
  return { held, store }
}

/** Downloads image version 2 to a host that holds the chunks in `before`. `change` rewrites messages in transit. */
async function fetchNext(
  before: readonly Uint8Array[],
  change: (message: SwarmMessage) => SwarmMessage = message => message,
  after: readonly Uint8Array[] = next,
  local = storeOf([imageOf('1', before), imageOf('2', after)], before),
) {
  const warnings: string[] = []
  const said: SwarmMessage[] = []
  const [ours, theirs] = memoryChannel(SELF, PEER, (_from, _to, action) => setImmediate(action))
  const tapped = (channel: Channel): Channel => ({
    ...channel,
    send(frame) {
      const message = change(decodeMessage(frame))
      said.push(message)
      return channel.send(encodeMessage(message))
    },
  })
  const log: Logger = Object.create(quiet, { warn: { value: (_: unknown, text: string) => void warnings.push(text) } })
  const shared = { log, throttle: unthrottled }
  const image = imageOf('2', after)
  void serve(tapped(theirs), {
    ...shared,
    store: storeOf([image], after).store,
    traffic: createTraffic(),
    superSeederOf: ({ index }) => createSuperSeeder(index.length),
    opened: () => () => {},
    hints: createReceivedHints(() => millis(Date.now())),
  })
  const traffic = createTraffic()
  await download(
    {
      ...shared,
      image,
      store: local.store,
      traffic,
      pacer: unpaced,
      random: seededRandom(1),
      network: { self: SELF, links: () => [], openChannel: async () => tapped(ours) } as unknown as Network,
      writeWindow: createWriteWindow(),
      providers: () => [PEER],
      isNear: () => true,
      now: () => millis(Date.now()),
      stored() {},
      progressed() {},
    },
    AbortSignal.timeout(20_000),
  )
  for (const bytes of after) expect(local.held.has(sha256(bytes))).toBe(true)
  return {
    warnings,
    types: said.map(({ type }) => type),
    received: traffic.total().received,
    banned: traffic.of(image.digest).get(PEER)?.banned,
  }
}

test('transfers an edited chunk as a small patch and reconstructs it exactly', async () => {
  const { types, received } = await fetchNext(old)
  expect(types.filter(type => type === 'patch')).toHaveLength(changed.length)
  expect(received).toBeLessThan(changed.length * 5_000)
})

test('downloads full chunks from a peer that does not support patches', async () => {
  const { types, received } = await fetchNext(old, message =>
    message.type === 'bitmap' ? { ...message, patches: false } : message,
  )
  expect(types).not.toContain('like')
  expect(received).toBe(sizeOf(changed))
})

test('does not ask for patches when the two image versions share no chunks', async () => {
  const { types } = await fetchNext(Array.from({ length: 12 }, (_, at) => bytesNamed(`other ${at}`, 60_000)))
  expect(types).not.toContain('like')
})

test('refetches the full chunk after an invalid patch, without banning the peer', async () => {
  const { types, banned } = await fetchNext(old, message =>
    message.type === 'patch' ? { ...message, length: 0, bytes: randomBytes(50) } : message,
  )
  expect(types.filter(type => type === 'chunk')).toHaveLength(changed.length)
  expect(banned).toBeUndefined()
})

test("completes the download if a patch's base chunk is deleted midway", async () => {
  const local = storeOf([imageOf('1', old), imageOf('2', next)], old)
  const { types } = await fetchNext(
    old,
    message => {
      if (message.type === 'patch') for (const bytes of old) if (!next.includes(bytes)) local.held.delete(sha256(bytes))
      return message
    },
    next,
    local,
  )
  expect(types).toContain('like')
  expect(types).toContain('patch')
})

/** Changes one literal byte of a patch, so the result has the right length but the wrong content. */
const spoilt = (message: SwarmMessage): SwarmMessage => {
  if (message.type !== 'patch' || message.length > 0) return message
  const [steps, rest] = decode(message.bytes, LIMITS.channelFrame) as [number[], Uint8Array]
  const other = Buffer.from(rest)
  other[0]! ^= 1
  return { ...message, bytes: encode([steps, other]) }
}

test('logs a warning and stops asking a peer for patches after it sends three invalid ones', async () => {
  const before = Array.from({ length: 120 }, () => randomBytes(60_000))
  const { types, warnings, banned } = await fetchNext(before, spoilt, nextOf(before, 2))
  expect(types.filter(type => type === 'like').length).toBeGreaterThanOrEqual(3)
  // 60 chunks changed, but hints are sent only for the chunks requested before the third invalid patch arrives, which
  // total a little over 1 MiB.
  expect(types.filter(type => type === 'like').length).toBeLessThanOrEqual(30)
  expect(warnings).toEqual([expect.stringMatching(/sent 3 patches that failed verification/)])
  expect(banned).toBeUndefined()
})

test('an invalid patch does not cause a stored chunk to be refetched', async () => {
  const local = storeOf([imageOf('1', old), imageOf('2', next)], old)
  const { types } = await fetchNext(
    old,
    message => {
      const bytes = message.type === 'patch' ? next[message.index]! : undefined
      if (bytes !== undefined) local.held.set(sha256(bytes), verifyChunk(sha256(bytes), bytes)!)
      return spoilt(message)
    },
    next,
    local,
  )
  expect(types).toContain('patch')
  expect(types).not.toContain('chunk')
})

test('rejects a patch that is longer than its chunk', async () => {
  const [before, chunk] = [randomBytes(600), randomBytes(600)]
  const image = imageOf('2', [chunk])
  const hints = createDeltaHints(image, storeOf([image, imageOf('1', [before])], [before]).store)
  const byteForByte = encode([Array.from({ length: 600 }, () => -1), chunk])
  expect(await hints.patched({ type: 'patch', index: 0, length: 0, bytes: byteForByte })).toBeUndefined()
})

describe('a stalled peer', () => {
  const before = Array.from({ length: 800 }, () => randomBytes(60))
  const after = before.map((bytes, at) => (at % 2 === 1 ? randomBytes(60) : bytes))
  const image = imageOf('2', after)
  const never = new Promise<never>(() => {})

  /** Starts a download from a fake peer that replies to the first request with `answer` and then stops reading. */
  function ask(answer: (indexes: readonly number[]) => readonly SwarmMessage[]) {
    const said: SwarmMessage[] = []
    let read = 0
    let asked: (indexes: readonly number[]) => void
    const request = new Promise<readonly number[]>(resolve => {
      asked = resolve
    })
    let deaf = false
    const channel: Channel = {
      peer: PEER,
      receivedBytes: 0,
      memory: unpooledMemory,
      frames: (async function* () {
        yield encodeMessage({ type: 'bitmap', has: new Uint8Array(100).fill(255), patches: true })
        for (const message of answer(await request)) {
          read += 1
          yield encodeMessage(message)
        }
        await never
      })(),
      async send(frame) {
        const message = decodeMessage(frame)
        said.push(message)
        if (deaf) return never
        deaf = message.type === 'request'
        if (message.type === 'request') asked(message.indexes)
      },
      close() {},
    }
    const stop = new AbortController()
    const done = download(
      {
        image,
        store: storeOf([imageOf('1', before), image], before).store,
        traffic: createTraffic(),
        log: quiet,
        throttle: unthrottled,
        pacer: unpaced,
        random: seededRandom(1),
        network: { self: SELF, links: () => [], openChannel: async () => channel } as unknown as Network,
        writeWindow: createWriteWindow(),
        providers: () => [PEER],
        isNear: () => true,
        now: () => millis(Date.now()),
        stored() {},
        progressed() {},
      },
      stop.signal,
    )
    const ended = async (): Promise<void> => {
      stop.abort()
      await expect(done).rejects.toMatchObject({ code: 'timeout' })
    }
    return { said, request, read: () => read, ended }
  }

  test('is sent at most MAX_HINTS patch requests, even if many more chunks are requested', async () => {
    const { said, request, ended } = ask(() => [])
    expect((await request).length).toBeGreaterThan(300)
    expect(said.filter(({ type }) => type === 'like')).toHaveLength(MAX_HINTS)
    await ended()
  })

  test('does not block the download from reading further messages by sending 100 invalid patches', async () => {
    const { request, read, ended } = ask(indexes =>
      indexes.slice(0, 100).map(index => ({ type: 'patch', index, length: 0, bytes: randomBytes(9) })),
    )
    await request
    await eventually('all patches', () => read() === 100, { seconds: 10 })
    await ended()
  })
})

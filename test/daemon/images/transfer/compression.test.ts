import { randomBytes } from 'node:crypto'
import { brotliCompressSync, constants } from 'node:zlib'
import * as fc from 'fast-check'
import { afterEach, describe, expect, test, vi } from 'vitest'
import { compress, decompress, looksCompressible } from '../../../../daemon/images/transfer/compression.ts'
import { createCompressionPolicy } from '../../../../daemon/images/transfer/compression-policy.ts'
import { download } from '../../../../daemon/images/transfer/download.ts'
import { createReceivedHints } from '../../../../daemon/images/transfer/received-delta-hints.ts'
import { createTraffic } from '../../../../daemon/images/transfer/traffic.ts'
import { serve } from '../../../../daemon/images/transfer/upload.ts'
import { decodeMessage, encodeMessage, type SwarmMessage } from '../../../../daemon/images/transfer/wire.ts'
import { createWriteWindow } from '../../../../daemon/images/transfer/write-window.ts'
import type { Channel, Network } from '../../../../daemon/network/index.ts'
import { CHUNK, encode, millis, seededRandom, sha256 } from '../../../../protocol/index.ts'
import { createSuperSeeder, type ImageStore, type StoredImage, verifyChunk } from '../../../../rollout/index.ts'
import { nodeNumber } from '../../../membership/support.ts'
import { caseCount } from '../../../sim/seeds.ts'
import { memoryChannel } from '../../../support/memory-channel.ts'
import { eventually } from '../../../support/wait.ts'
import { quiet } from '../../network/support.ts'
import { chunksIn, unpaced, unthrottled } from './support.ts'

const brotli = (bytes: Uint8Array, window: number): Uint8Array =>
  brotliCompressSync(bytes, { params: { [constants.BROTLI_PARAM_LGWIN]: window, [constants.BROTLI_PARAM_QUALITY]: 4 } })
/** Compressible text of varying length. */
const words = fc
  .array(fc.constantFrom('image', 'chunk', 'fleet', '{}', '\n  ', '0'), { minLength: 400, maxLength: 4000 })
  .map(parts => Buffer.from(parts.join(' ')))

describe('chunk compression', () => {
  test('compresses text to a smaller size and decompresses it unchanged', async () => {
    await fc.assert(
      fc.property(words, async bytes => {
        expect(looksCompressible(bytes)).toBe(true)
        const packed = (await compress(bytes))!
        expect(packed.byteLength).toBeLessThan(bytes.byteLength)
        expect(Buffer.compare((await decompress(packed, bytes.byteLength))!, bytes)).toBe(0)
      }),
      { numRuns: caseCount(30) },
    )
  })

  test('compresses without blocking the event loop', async () => {
    const order: string[] = []
    const packed = compress(Buffer.from(randomBytes(CHUNK.max / 2).toString('hex'))).then(() => order.push('packed'))
    await new Promise(resolve => setImmediate(resolve)).then(() => order.push('turn'))
    await packed
    expect(order).toEqual(['turn', 'packed'])
  })

  test('rejects data that decompresses to the wrong length', async () => {
    const mebibytes = Buffer.alloc(64 * 2 ** 20)
    expect(await decompress(brotli(mebibytes, 18), CHUNK.max)).toBeUndefined()
    expect(await decompress(brotli(Buffer.alloc(CHUNK.max + 1), 18), CHUNK.max)).toBeUndefined()
    expect(await decompress(brotli(Buffer.alloc(CHUNK.max - 1), 18), CHUNK.max)).toBeUndefined()
    expect((await decompress(brotli(Buffer.alloc(CHUNK.max), 18), CHUNK.max))?.byteLength).toBe(CHUNK.max)
  })

  test('rejects a Brotli window larger than the maximum chunk size', async () => {
    expect(await decompress(brotli(Buffer.alloc(CHUNK.max), 24), CHUNK.max)).toBeUndefined()
  })

  test('decompressing corrupt input returns either data of the expected length or undefined', async () => {
    const length = 5000
    const good = brotli(Buffer.from('chunk '.repeat(1000).slice(0, length)), 18)
    await fc.assert(
      fc.property(fc.nat(good.byteLength - 1), fc.nat(255), fc.nat(good.byteLength), async (at, byte, end) => {
        const changed = Uint8Array.from(good).subarray(0, end)
        if (at < end) changed[at] = byte
        const bytes = await decompress(changed, length)
        expect(bytes === undefined || bytes.byteLength === length).toBe(true)
      }),
    )
  })

  test('does not compress random or already compressed data', async () => {
    expect(looksCompressible(randomBytes(64 * 1024))).toBe(false)
    const text = Buffer.from(randomBytes(48 * 1024).toString('base64'))
    expect(looksCompressible(text)).toBe(true)
    expect(looksCompressible(brotli(text, 18))).toBe(false)
    expect(looksCompressible(new Uint8Array())).toBe(false)
    expect(await compress(randomBytes(64 * 1024))).toBeUndefined()
  })
})

describe('adaptive compression', () => {
  const CHUNK_SIZE = 64 * 1024
  /**
   * Simulates pipelined compression and sending of `count` chunks. Returns the total time, and how many of the last 100
   * chunks were compressed.
   */
  const transfer = (link: number, packer: number, share: number, count = 1000) => {
    const pays = createCompressionPolicy(0)
    let now = 0
    let packedOfLast = 0
    for (let at = 0; at < count; at++) {
      const packing = pays.shouldCompress ? CHUNK_SIZE / packer : 0
      if (pays.shouldCompress && at >= count - 100) packedOfLast += 1
      now += Math.max(packing, (CHUNK_SIZE * (pays.shouldCompress ? share : 1)) / link)
      pays.sent(now, { bytes: CHUNK_SIZE, packing })
    }
    return { time: now, packedOfLast }
  }
  const perMs = (megabytes: number): number => megabytes * 1000

  test('keeps compressing on a slow link and stops on a fast link', () => {
    expect(transfer(perMs(4), perMs(50), 0.35).packedOfLast).toBe(100)
    expect(transfer(perMs(110), perMs(50), 0.35).packedOfLast).toBe(0)
  })

  test('adaptive compression is nearly as fast as the best fixed setting', async () => {
    const rate = fc.double({ min: 0.5, max: 1500, noNaN: true }).map(perMs)
    await fc.assert(
      fc.property(rate, rate, fc.double({ min: 0.1, max: 0.95, noNaN: true }), (link, packer, share) => {
        const bytes = 1000 * CHUNK_SIZE
        const plain = bytes / link
        const packed = Math.max(bytes / packer, (bytes * share) / link)
        const findingOut = (4 * 2 ** 20) / Math.min(link, packer)
        // The policy re-enables compression only if the compressor is at least a third faster than the link. For any
        // slower compressor, the baseline is therefore the uncompressed transfer time.
        const best = packer * 0.75 > link ? Math.min(plain, packed) : plain
        expect(transfer(link, packer, share).time).toBeLessThanOrEqual(1.1 * best + findingOut)
      }),
      { numRuns: caseCount(500) },
    )
  })

  test('stops compressing once a fast link recovers from a stall, even if decompression is slow', () => {
    const pays = createCompressionPolicy(0)
    let now = 0
    for (; pays.shouldCompress; now += 1) pays.sent(now, { bytes: CHUNK_SIZE, packing: 1 })
    let packed = 0
    for (let at = 0; at < 1000; at++) {
      const packing = Number(pays.shouldCompress)
      packed += packing
      now += at === 100 ? 500 : pays.shouldCompress ? 3 : 0.5
      pays.sent(now, { bytes: CHUNK_SIZE, packing })
    }
    expect(packed).toBeLessThan(100)
  })

  test.each([
    ['compressible', 1],
    ['incompressible', 0],
  ])('a busy receiver gets plain chunks after the first MiB of %s data, until it has recovered', (_, packing) => {
    const pays = createCompressionPolicy(0)
    let now = 0
    /** Sends chunks at 4 MB/s, and returns how many of them the policy wanted compressed. */
    const send = (count: number): number =>
      Array.from({ length: count }).filter(() => {
        const { shouldCompress } = pays
        now += 16
        pays.sent(now, { bytes: CHUNK_SIZE, packing: shouldCompress ? packing : 0 })
        return shouldCompress
      }).length
    pays.receiverIs('busy')
    expect(send(160)).toBe(16)
    pays.receiverIs('ready')
    expect(send(160)).toBe(160 - 16)
  })

  test('resumes compressing when throughput drops', () => {
    const pays = createCompressionPolicy(0)
    let now = 0
    for (; pays.shouldCompress; now += 1) pays.sent(now, { bytes: CHUNK_SIZE, packing: 1 })
    for (let at = 0; at < 100; at++, now += 0.1) pays.sent(now, { bytes: CHUNK_SIZE, packing: 0 })
    expect(pays.shouldCompress).toBe(false)
    for (let at = 0; at < 40; at++, now += 60) pays.sent(now, { bytes: CHUNK_SIZE, packing: 0 })
    expect(pays.shouldCompress).toBe(true)
  })
})

describe('chunk compression between peers', () => {
  afterEach(() => void vi.restoreAllMocks())
  const [SELF, PEER] = [nodeNumber(1), nodeNumber(2)]
  const contents = [
    Buffer.from('every chunk of this image says the same. '.repeat(2000)),
    randomBytes(70_000),
    Buffer.from(JSON.stringify(Array.from({ length: 5000 }, (_, at) => ({ at, squared: at * at })))),
  ]
  const index = contents.map(bytes => ({ digest: sha256(bytes), length: bytes.byteLength }))
  const digest = sha256(Buffer.from('image'))
  const image = { digest, index, manifest: { name: 'shop', version: '1' } } as unknown as StoredImage
  const pair = (): readonly [Channel, Channel] =>
    memoryChannel(SELF, PEER, (_from, _to, action) => setImmediate(action))

  const storeOf = (chunks: readonly Uint8Array[]) => {
    const held = new Map(chunks.map(bytes => [sha256(bytes), verifyChunk(sha256(bytes), bytes)!]))
    const store = {
      image: () => image,
      images: () => [image],
      ...chunksIn(held),
    } as Partial<ImageStore> as ImageStore
    return { held, store }
  }
  const fetching = (channel: Channel, store: ImageStore, traffic = createTraffic()) => {
    const stop = new AbortController()
    const done = download(
      {
        image,
        store,
        traffic,
        throttle: unthrottled,
        pacer: unpaced,
        log: quiet,
        random: seededRandom(1),
        stored() {},
        progressed() {},
        network: { self: SELF, links: () => [], openChannel: async () => channel } as unknown as Network,
        writeWindow: createWriteWindow(),
        providers: () => [PEER],
        isNear: () => true,
        now: () => millis(Date.now()),
      },
      stop.signal,
    )
    return { done, stop, traffic }
  }

  test('compresses chunks that shrink and delivers all chunks intact', async () => {
    const [ours, theirs] = pair()
    const sender = createTraffic()
    void serve(theirs, {
      store: storeOf(contents).store,
      traffic: sender,
      throttle: unthrottled,
      hints: createReceivedHints(() => millis(Date.now())),
      log: quiet,
      superSeederOf: ({ index }) => createSuperSeeder(index.length),
      opened: () => () => {},
    })
    const { held, store } = storeOf([])
    const { done, traffic } = fetching(ours, store)
    await done
    for (const { digest } of index) expect(held.has(digest)).toBe(true)
    const size = contents.reduce((sum, { byteLength }) => sum + byteLength, 0)
    const { received } = traffic.total()
    expect(received).toBe(sender.total().sent)
    expect(received).toBeGreaterThan(70_000)
    expect(received).toBeLessThan(70_000 + (size - 70_000) / 3)
  })

  test('sends uncompressed chunks to a peer that does not advertise compression', async () => {
    const [ours, theirs] = pair()
    void serve(theirs, {
      store: storeOf(contents).store,
      traffic: createTraffic(),
      throttle: unthrottled,
      hints: createReceivedHints(() => millis(Date.now())),
      log: quiet,
      superSeederOf: ({ index }) => createSuperSeeder(index.length),
      opened: () => () => {},
    })
    await ours.send(encode(['open', image.digest]))
    await ours.send(encodeMessage({ type: 'request', indexes: [0, 1, 2] }))
    const types: SwarmMessage['type'][] = []
    for await (const frame of ours.frames) if (types.push(decodeMessage(frame).type) === 4) break
    expect(types).toEqual(['bitmap', 'chunk', 'chunk', 'chunk'])
  })

  test('a receiver says in its requests that it is busy', async () => {
    vi.spyOn(performance, 'eventLoopUtilization').mockImplementation(() => ({
      active: performance.now(),
      idle: 0,
      utilization: 1,
    }))
    const [ours, theirs] = pair()
    const { done, stop } = fetching(ours, storeOf([]).store)
    const cancelled = expect(done).rejects.toThrow('cancelled')
    const later = performance.now() + 1_000
    for await (const frame of theirs.frames) {
      const message = decodeMessage(frame)
      if (message.type === 'open') {
        vi.spyOn(performance, 'now').mockReturnValue(later)
        await theirs.send(encodeMessage({ type: 'bitmap', has: Uint8Array.of(0b111), patches: false }))
      }
      if (message.type !== 'request') continue
      expect(message.isBusy).toBe(true)
      stop.abort()
    }
    await cancelled
  })

  test('a sender stops compressing for a receiver that says that it is busy', async () => {
    const texts = Array.from({ length: 8 }, (_, at) => Buffer.alloc(256 * 1024, `chunk ${at}`))
    const large = { ...image, index: texts.map(bytes => ({ digest: sha256(bytes), length: bytes.byteLength })) }
    const [ours, theirs] = pair()
    // With the clock stopped, compressing takes no time, so nothing else turns it off.
    vi.spyOn(performance, 'now').mockReturnValue(0)
    void serve(theirs, {
      store: { ...storeOf(texts).store, image: () => large },
      traffic: createTraffic(),
      throttle: unthrottled,
      hints: createReceivedHints(() => millis(Date.now())),
      log: quiet,
      superSeederOf: ({ index }) => createSuperSeeder(index.length),
      opened: () => () => {},
    })
    await ours.send(encodeMessage({ type: 'open', image: digest, accepts: ['br'] }))
    await ours.send(encodeMessage({ type: 'request', indexes: [...texts.keys()], isBusy: true }))
    const types: SwarmMessage['type'][] = []
    for await (const frame of ours.frames) if (types.push(decodeMessage(frame).type) === 9) break
    expect(types).toEqual(['bitmap', ...Array(4).fill('packed'), ...Array(4).fill('chunk')])
  })

  test('discards an invalid compressed chunk and bans the sender', async () => {
    for (const bytes of [brotli(Buffer.alloc(64 * 2 ** 20), 18), contents[1]!, brotli(contents[0]!, 18)]) {
      const [ours, theirs] = pair()
      const { held, store } = storeOf([])
      const { done, stop, traffic } = fetching(ours, store)
      await theirs.send(encodeMessage({ type: 'bitmap', has: Uint8Array.of(7), patches: false }))
      await theirs.send(encodeMessage({ type: 'packed', index: 2, packing: 'br', bytes }))
      await eventually('the ban', () => traffic.at(image.digest, PEER).banned !== undefined)
      expect(held.size).toBe(0)
      stop.abort()
      await expect(done).rejects.toMatchObject({ code: 'timeout' })
    }
  })
})

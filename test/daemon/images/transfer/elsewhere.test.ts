import { expect, test } from 'vitest'
import { type DownloadInit, download } from '../../../../daemon/images/transfer/download.ts'
import { createTraffic } from '../../../../daemon/images/transfer/traffic.ts'
import { encodeMessage, type SwarmMessage } from '../../../../daemon/images/transfer/wire.ts'
import { createWriteWindow } from '../../../../daemon/images/transfer/write-window.ts'
import type { Channel, Network } from '../../../../daemon/network/index.ts'
import { unpooledMemory } from '../../../../daemon/network/streams/frame-memory.ts'
import { type Digest, millis, type NodeId, seededRandom, sha256 } from '../../../../protocol/index.ts'
import type { ImageStore, StoredImage, VerifiedChunk } from '../../../../rollout/index.ts'
import { nodeNumber } from '../../../membership/support.ts'
import { quiet } from '../../network/support.ts'
import { unpaced, unthrottled } from './support.ts'

// Tests downloads in which chunks reach the store without being requested, such as through a bundle import.

const [SELF, PEER] = [nodeNumber(1), nodeNumber(2)]

/**
 * Downloads an image from a fake peer that sends the messages in `says`. In the result, `here` holds the digests of the
 * stored chunks, and `told` lists the indexes of the announced chunks.
 */
function fetched(contents: readonly string[], says: readonly SwarmMessage[], more: Partial<DownloadInit> = {}) {
  const here = new Set<Digest>()
  const cached = new Set<Digest>()
  const told: number[] = []
  const index = contents.map(text => ({ digest: sha256(Buffer.from(text)), length: text.length }))
  const channel: Channel = {
    peer: PEER,
    receivedBytes: 0,
    memory: unpooledMemory,
    frames: (async function* () {
      for (const message of says) yield encodeMessage(message)
      await new Promise<never>(() => {})
    })(),
    async send() {},
    close() {},
  }
  const done = download(
    {
      image: {
        digest: sha256(Buffer.from('image')),
        index,
        manifest: { name: 'shop', version: '1' },
      } as unknown as StoredImage,
      store: {
        has: (chunk: Digest) => here.has(chunk),
        put: async ({ digest }: VerifiedChunk) => {
          here.add(digest)
          cached.add(digest)
        },
        putCold: async ({ digest }: VerifiedChunk) => void here.add(digest),
      } as unknown as ImageStore,
      network: { self: SELF, links: () => [], openChannel: async () => channel } as unknown as Network,
      traffic: createTraffic(),
      throttle: unthrottled,
      pacer: unpaced,
      writeWindow: createWriteWindow(),
      providers: (): NodeId[] => (says.length === 0 ? [] : [PEER]),
      isNear: () => true,
      now: () => millis(Date.now()),
      random: seededRandom(1),
      log: quiet,
      stored: at => void told.push(at),
      progressed() {},
      ...more,
    },
    AbortSignal.timeout(20_000),
  )
  return { done, here, cached, told, index }
}

test('a download without peers completes when a bundle import supplies the chunks', async () => {
  const { done, here, told, index } = fetched(['a', 'b', 'c'], [])
  for (const { digest } of index) here.add(digest)
  await done
  expect(told.toSorted()).toEqual([0, 1, 2])
})

test('downloads a duplicated chunk once, and announces it at both of its positions in the image', async () => {
  const chunk = (index: number, text: string): SwarmMessage => ({ type: 'chunk', index, bytes: Buffer.from(text) })
  const whole: SwarmMessage = { type: 'bitmap', has: Uint8Array.of(0xff), patches: false }
  const { done, told } = fetched(['zeros', 'b', 'zeros'], [whole, chunk(0, 'zeros'), chunk(1, 'b')])
  await done
  expect(told.toSorted()).toEqual([0, 1, 2])
})

test.each([
  ['none', {}, 0],
  ['a peer', { downloaders: () => [PEER] }, 1],
  ['a local reader', { wanted: () => true }, 1],
])(
  'keeps a downloaded chunk in the page cache only if a reader is waiting for it (reader: %s)',
  async (_, more, inCache) => {
    const whole: SwarmMessage = { type: 'bitmap', has: Uint8Array.of(0xff), patches: false }
    const { done, cached } = fetched(['a'], [whole, { type: 'chunk', index: 0, bytes: Buffer.from('a') }], more)
    await done
    expect(cached.size).toBe(inCache)
  },
)

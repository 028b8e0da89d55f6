import type { Logger } from 'pino'
import { type ChunkRef, type Digest, type NodeId, toFleetError } from '../../../protocol/index.ts'
import type { Handouts, ImageStore, StoredImage, Taker } from '../../../rollout/index.ts'
import type { Channel } from '../../network/index.ts'
import { type ChunkSender, createChunkSender } from './chunk-sender.ts'
import { createNews, type News } from './have-messages.ts'
import { createPartSender } from './parts.ts'
import type { HeardLikes } from './received-delta-hints.ts'
import type { Throttle } from './throttle.ts'
import type { Traffic } from './traffic.ts'
import { decodeMessage, encodeMessage } from './wire.ts'

/** Chunks that one peer may have waiting; who asks for more at once is not one of ours. */
const MAX_WAITING = 4_096

/** A peer that downloads an image from this node. */
export interface Upload {
  readonly image: Digest
  readonly peer: NodeId
  readonly handouts: Handouts
  readonly tell: News['tell']
  close(): void
}

/** Serves one channel until it closes: one run of chunks after the other, so that back-pressure shares the uplink fairly between peers. */
export async function serve(
  channel: Channel,
  init: {
    store: ImageStore
    traffic: Traffic
    throttle: Throttle
    likes: HeardLikes
    log: Logger
    /** The same for all who download an image at one time. */
    handoutsOf: (image: StoredImage) => Handouts
    opened: (upload: Upload) => () => void
  },
): Promise<void> {
  const { store, traffic, log } = init
  const likes = init.likes.of(channel.peer)
  let index: readonly ChunkRef[] = []
  let sender: ChunkSender | undefined
  let taker: Taker | undefined
  const over = new AbortController()
  const parts = createPartSender(channel, init.throttle, over.signal)
  const news = createNews(channel)
  let closed: (() => void) | undefined

  try {
    for await (const frame of channel.frames) {
      const message = decodeMessage(frame)
      switch (message.type) {
        case 'open': {
          const found = store.image(message.image)
          if (sender !== undefined || found === undefined) {
            await channel.send(encodeMessage({ type: 'bitmap', has: new Uint8Array(), patches: true }))
            return
          }
          const { image, accepts } = message
          index = found.index
          const sent = (bytes: number): void => {
            traffic.at(image, channel.peer).sent += bytes
          }
          sender = createChunkSender({ channel, index, accepts, store, parts, likes, log, sent })
          const handouts = init.handoutsOf(found)
          taker = handouts.join()
          closed = init.opened({
            handouts,
            peer: channel.peer,
            image,
            tell: news.tell,
            close: () => channel.close(),
          })
          await channel.send(encodeMessage({ type: 'bitmap', has: bitmapOf(store, index), patches: true }))
          break
        }
        case 'request': {
          if (sender === undefined || taker === undefined) return
          const { granted, given } = taker.ask(message.indexes, message.firstCopy === true)
          sender.request(granted)
          if (sender.waiting > MAX_WAITING) return
          if (given.length > 0) await channel.send(encodeMessage({ type: 'given', indexes: given }))
          break
        }
        case 'credit':
          parts.credit(message.bytes)
          break
        case 'like':
          // Before the image is open there is no chunk that it could be about.
          if (message.index < 0 || message.index >= index.length) return
          likes.hear(message)
          break
        case 'cancel':
          sender?.cancel(message.indexes)
          break
        default:
          return
      }
    }
  } catch (error) {
    log.debug({ peer: channel.peer, reason: toFleetError(error).message }, 'an upload ended')
  } finally {
    over.abort()
    likes.close()
    news.close()
    closed?.()
    channel.close()
  }
}

export function bitmapOf(store: ImageStore, index: readonly ChunkRef[]): Uint8Array {
  const bits = new Uint8Array(Math.ceil(index.length / 8))
  for (const [at, ref] of index.entries()) if (store.has(ref.digest)) bits[at >> 3] = bits[at >> 3]! | (1 << (at & 7))
  return bits
}

import type { Logger } from 'pino'
import { type ChunkRef, type Digest, toFleetError } from '../../protocol/index.ts'
import type { ImageStore } from '../../rollout/index.ts'
import type { Channel } from '../network/index.ts'
import { type ChunkSender, createChunkSender } from './chunk-sender.ts'
import type { HeardLikes } from './heard-likes.ts'
import { createPartSender } from './parts.ts'
import type { Throttle } from './throttle.ts'
import type { Traffic } from './traffic.ts'
import { decodeMessage, encodeMessage, MAX_INDEXES } from './wire.ts'

/** New chunks are told of together, after so long and no more often than this, milliseconds: with ten peers, telling each of every chunk costs more than the chunks do. */
const TELL_AFTER = 50
const TELL_EVERY = 100
/** Chunks that one peer may have waiting; who asks for more at once is not one of ours. */
const MAX_WAITING = 4_096

/** A peer that downloads an image from this node. */
export interface Upload {
  readonly image: Digest
  /** This node has got these chunks just now. */
  tell(index: number): void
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
    opened: (upload: Upload) => () => void
  },
): Promise<void> {
  const { store, traffic, log } = init
  const likes = init.likes.of(channel.peer)
  let index: readonly ChunkRef[] = []
  let sender: ChunkSender | undefined
  const over = new AbortController()
  const parts = createPartSender(channel, init.throttle, over.signal)
  const news: number[] = []
  let toldAt = Number.NEGATIVE_INFINITY
  let timer: NodeJS.Timeout | undefined
  let closed: (() => void) | undefined

  /** One message at a time: to a peer that does not read, news gather as numbers and not as frames. */
  const flush = async (): Promise<void> => {
    while (news.length > 0) await channel.send(encodeMessage({ type: 'has', indexes: news.splice(0, MAX_INDEXES) }))
    toldAt = performance.now()
    timer = undefined
  }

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
          closed = init.opened({
            image,
            tell(at) {
              news.push(at)
              timer ??= setTimeout(
                () => void flush().catch(() => channel.close()),
                Math.max(TELL_AFTER, toldAt + TELL_EVERY - performance.now()),
              )
            },
            close: () => channel.close(),
          })
          await channel.send(encodeMessage({ type: 'bitmap', has: bitmapOf(store, index), patches: true }))
          break
        }
        case 'request':
          sender?.request(message.indexes)
          if (sender !== undefined && sender.waiting > MAX_WAITING) return
          break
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
    clearTimeout(timer)
    closed?.()
    channel.close()
  }
}

export function bitmapOf(store: ImageStore, index: readonly ChunkRef[]): Uint8Array {
  const bits = new Uint8Array(Math.ceil(index.length / 8))
  for (const [at, ref] of index.entries()) if (store.has(ref.digest)) bits[at >> 3] = bits[at >> 3]! | (1 << (at & 7))
  return bits
}

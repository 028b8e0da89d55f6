import type { Logger } from 'pino'
import { type ChunkRef, type Digest, type NodeId, toFleetError } from '../../../protocol/index.ts'
import type { ChunkReader, Downloader, ImageCatalog, StoredImage, SuperSeeder } from '../../../rollout/index.ts'
import type { Channel } from '../../network/index.ts'
import { type ChunkSender, createChunkSender } from './chunk-sender.ts'
import { createHaveSender, type HaveSender } from './have-messages.ts'
import { createPartSender } from './parts.ts'
import type { ReceivedHints } from './received-delta-hints.ts'
import type { Throttle } from './throttle.ts'
import type { Traffic } from './traffic.ts'
import { decodeMessage, encodeMessage } from './wire.ts'

/**
 * The maximum number of chunk requests queued for one peer. A well-behaved peer never exceeds it, so the channel is
 * closed if one does.
 */
const MAX_WAITING = 4_096

/** A peer that downloads an image from this node. */
export interface PeerUpload {
  readonly image: Digest
  readonly peer: NodeId
  readonly superSeeder: SuperSeeder
  readonly announce: HaveSender['announce']
  close(): void
}

/**
 * Serves one channel until it closes. Each channel sends one batch of chunks at a time, so that back-pressure divides
 * the uplink fairly among the channels.
 */
export async function serve(
  channel: Channel,
  init: {
    store: ChunkReader & ImageCatalog
    traffic: Traffic
    throttle: Throttle
    hints: ReceivedHints
    log: Logger
    /** Returns the super-seeding state shared by all current downloaders of an image. */
    superSeederOf: (image: StoredImage) => SuperSeeder
    opened: (upload: PeerUpload) => () => void
  },
): Promise<void> {
  const { store, traffic, log } = init
  const hints = init.hints.of(channel.peer)
  let index: readonly ChunkRef[] = []
  let sender: ChunkSender | undefined
  let downloader: Downloader | undefined
  const over = new AbortController()
  const parts = createPartSender(channel, init.throttle, over.signal)
  const haves = createHaveSender(channel)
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
          sender = createChunkSender({ channel, index, accepts, store, parts, hints, log, sent })
          const superSeeder = init.superSeederOf(found)
          downloader = superSeeder.join()
          closed = init.opened({
            superSeeder,
            peer: channel.peer,
            image,
            announce: haves.announce,
            close: () => channel.close(),
          })
          await channel.send(encodeMessage({ type: 'bitmap', has: bitmapOf(store, index), patches: true }))
          break
        }
        case 'request': {
          if (sender === undefined || downloader === undefined) return
          const { granted, given } = downloader.ask(message.indexes, message.firstCopy === true)
          sender.request(granted, message.isBusy)
          if (sender.waiting > MAX_WAITING) return
          if (given.length > 0) await channel.send(encodeMessage({ type: 'given', indexes: given }))
          break
        }
        case 'credit':
          parts.credit(message.bytes)
          break
        case 'like':
          // This bounds check also rejects a `like` message sent before `open`, because the chunk index is still empty
          // then.
          if (message.index < 0 || message.index >= index.length) return
          hints.hear(message)
          break
        case 'cancel':
          sender?.cancel(message.indexes)
          break
        default:
          return
      }
    }
  } catch (error) {
    log.debug({ peer: channel.peer, reason: toFleetError(error).message }, 'chunk upload channel closed with an error')
  } finally {
    over.abort()
    hints.close()
    haves.close()
    closed?.()
    channel.close()
  }
}

export function bitmapOf(store: ChunkReader, index: readonly ChunkRef[]): Uint8Array {
  const bits = new Uint8Array(Math.ceil(index.length / 8))
  for (const [at, ref] of index.entries()) if (store.has(ref.digest)) bits[at >> 3] = bits[at >> 3]! | (1 << (at & 7))
  return bits
}

import type { Logger } from 'pino'
import { type FleetError, type NodeId, toFleetError } from '../../../protocol/index.ts'
import { type ImageStore, type StoredImage, type SwarmInput, verifyRun } from '../../../rollout/index.ts'
import type { Channel } from '../../network/index.ts'
import { unpack } from './compression.ts'
import { createLikes } from './delta-hints.ts'
import type { Pacer } from './pacer.ts'
import { type Creditor, createCreditor, createPartReader } from './parts.ts'
import type { Throttle } from './throttle.ts'
import type { Traffic } from './traffic.ts'
import { ACCEPTS, decodeMessage, encodeMessage, MAX_LIKES, type Message } from './wire.ts'
import type { Room } from './write-window.ts'

type ChunkMessage = Extract<Message, { type: 'chunk' | 'packed' | 'patch' }>
type Asking = Extract<Message, { type: 'request' | 'cancel' }>

/** Wrong patches after which a peer is told no more of what is here. Some may be this node's own: what they were made for is gone. */
const MAX_WRONG = 3

/** A peer that is asked for chunks, over one channel. Whatever form they come in, they are verified and stored before anybody hears of them. */
export interface Source {
  /** In the order of the calls, though a request may have to be read for. Closes the channel where it cannot be said. */
  say(message: Asking): void
  /** Bytes that have come since this was called last. */
  came(): number
  readonly creditor: Pick<Creditor, 'consider' | 'starves'>
  /** Resolves when the channel has ended, with `unknown` where the peer does not know the image. Never rejects. */
  readonly ended: Promise<'closed' | 'unknown'>
  close(): void
}

export interface SourcesInit {
  readonly image: StoredImage
  readonly store: ImageStore
  readonly traffic: Traffic
  readonly throttle: Throttle
  readonly pacer: Pacer
  readonly storing: Room
  readonly log: Logger
  /** The download is over. */
  readonly signal: AbortSignal
  /** What a peer has been asked for and has not sent. */
  asked(peer: NodeId): { readonly bytes: number; readonly chunks: number }
  /** Nobody is about to read what comes now. */
  isCold(): boolean
  /** What the swarm has to know, but for chunks that were stored. */
  input(input: SwarmInput): void
  /** So many chunks from `first` on are verified and on disk. */
  delivered(peer: NodeId, first: number, count: number): void
  /** Something of a chunk has come. */
  partCame?(): void
  /** The store takes no more. */
  failed(error: FleetError): void
}

/** Gives what makes the sources of one download, each of a channel that was just opened. */
export function createSources(init: SourcesInit): (channel: Channel) => Source {
  const { image, store, traffic, storing, log, input } = init
  const { digest, index } = image
  const likes = createLikes(image, store)
  /** Patches that did not make their chunk, by who sent them: a new channel does not make up for them. */
  const wrong = new Map<NodeId, number>()

  const plainOf = (message: ChunkMessage): Uint8Array | Promise<Uint8Array | undefined> | undefined => {
    const ref = index[message.index]
    if (ref === undefined) return undefined
    if (message.type === 'patch') return likes.patched(message)
    return message.type === 'chunk' ? message.bytes : unpack(message.bytes, ref.length)
  }

  return channel => {
    const { peer } = channel
    const creditor = createCreditor({ ...init, channel, asked: () => init.asked(peer) })
    /** Where the peer understands it: the chunks of which it was told what is here in their place. */
    let liked: Set<number> | undefined
    /** What is still to be said before anything else. */
    let saying: Promise<void> | undefined
    let counted = 0

    const close = (): void => {
      creditor.close()
      channel.close()
    }
    const tellLikes = async (told: Set<number>, indexes: readonly number[]): Promise<void> => {
      for (const at of indexes) {
        if (told.size >= MAX_LIKES || (wrong.get(peer) ?? 0) >= MAX_WRONG) return
        const like = await likes.like(at)
        if (like === undefined) continue
        told.add(at)
        await channel.send(encodeMessage(like))
      }
    }
    const sayWithLikes = async (told: Set<number>, message: Asking): Promise<void> => {
      await saying
      if (message.type === 'request') await tellLikes(told, message.indexes)
      await channel.send(encodeMessage(message))
      if (message.type === 'cancel') for (const at of message.indexes) told.delete(at)
    }

    /** What is here may have gone meanwhile, which is no fault of the peer's: it is asked once more, without a like. */
    const mispatched = (at: number): void => {
      const times = (wrong.get(peer) ?? 0) + 1
      wrong.set(peer, times)
      if (times === MAX_WRONG)
        log.warn(
          { peer, image: digest },
          `peer ${peer} has sent ${times} patches that do not make their chunks: it is asked for chunks whole`,
        )
      // Somebody else has brought it meanwhile.
      if (store.has(index[at]!.digest)) return input({ type: 'chunk', peer, index: at, good: true })
      // Not waited for: a peer that does not read would keep the room of what is on its way to the disk.
      channel.send(encodeMessage({ type: 'request', indexes: [at] })).catch(close)
    }
    const take = async (message: ChunkMessage): Promise<void> => {
      const { type, index: at, bytes } = message
      const told = liked?.delete(at) === true
      // It was cancelled, and is what the peer had begun to send.
      if (type === 'patch' && !told && index[at] !== undefined && store.has(index[at].digest)) return
      const plain = type === 'patch' && !told ? undefined : await plainOf(message)
      const checksums = type === 'chunk' ? message.checksums : undefined
      const chunks = plain === undefined ? { bad: at } : verifyRun(index, at, plain, checksums)
      if ('bad' in chunks && type === 'patch' && told) {
        traffic.at(digest, peer).received += bytes.byteLength
        return mispatched(at)
      }
      if ('bad' in chunks) return input({ type: 'chunk', peer, index: chunks.bad, good: false })
      traffic.at(digest, peer).received += bytes.byteLength
      if (type === 'patch') likes.paid(plain!.byteLength - bytes.byteLength)
      try {
        await (init.isCold() ? store.putCold(...chunks) : store.put(...chunks))
      } catch (error) {
        return init.failed(toFleetError(error))
      }
      for (let behind = 1; behind < chunks.length; behind++) liked?.delete(at + behind)
      init.delivered(peer, at, chunks.length)
    }

    const read = async (): Source['ended'] => {
      const parts = createPartReader()
      await channel.send(encodeMessage({ type: 'open', image: digest, accepts: ACCEPTS }))
      creditor.consider()
      for await (const frame of channel.frames) {
        let message = decodeMessage(frame)
        if (message.type === 'part') {
          creditor.came(message.bytes.byteLength)
          init.partCame?.()
          const whole = parts.take(message)
          channel.memory.giveBack(frame)
          if (whole === undefined) continue
          message = whole
        }
        switch (message.type) {
          case 'bitmap':
            if (message.has.byteLength === 0 && index.length > 0) return 'unknown'
            if (message.patches && likes.isWorthTrying()) liked ??= new Set()
            input({ type: 'peer', peer, has: message.has })
            break
          case 'has':
          case 'given':
            input({ type: message.type, peer, indexes: message.indexes })
            break
          case 'chunk':
          case 'packed':
          case 'patch': {
            const { bytes } = message
            // Not awaited: the next chunk is read while this one is unpacked, hashed and written.
            storing.enter(
              Math.max(index[message.index]?.length ?? 0, bytes.byteLength),
              take(message).finally(() => channel.memory.giveBack(bytes)),
            )
            if (storing.isFull()) await storing.hasRoom()
            break
          }
          case 'refused':
            liked?.delete(message.index)
            input({ type: 'refused', peer, index: message.index })
            break
          default:
            return 'closed'
        }
      }
      return 'closed'
    }

    return {
      say(message) {
        if (liked === undefined) channel.send(encodeMessage(message)).catch(close)
        else saying = sayWithLikes(liked, message).catch(close)
      },
      came() {
        const before = counted
        counted = channel.receivedBytes
        return counted - before
      },
      creditor,
      ended: read().catch(error => {
        log.debug({ peer, reason: toFleetError(error).message }, 'a download channel ended')
        return 'closed'
      }),
      close,
    }
  }
}

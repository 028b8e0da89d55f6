import type { Logger } from 'pino'
import { type FleetError, type Millis, type NodeId, toFleetError } from '../../../protocol/index.ts'
import {
  type ChunkReader,
  type ChunkWriter,
  type ImageCatalog,
  type StoredImage,
  type SwarmInput,
  verifyRun,
} from '../../../rollout/index.ts'
import type { Channel } from '../../network/index.ts'
import { decompress } from './compression.ts'
import { createDeltaHints } from './delta-hints.ts'
import type { Pacer } from './pacer.ts'
import { type CreditGranter, createCreditGranter, createPartReader } from './parts.ts'
import { createReceiverLoad } from './receiver-load.ts'
import type { Throttle } from './throttle.ts'
import type { Traffic } from './traffic.ts'
import { ACCEPTS, decodeMessage, encodeMessage, MAX_HINTS, type SwarmMessage } from './wire.ts'
import type { WriteWindow } from './write-window.ts'

type ChunkMessage = Extract<SwarmMessage, { type: 'chunk' | 'packed' | 'patch' }>
type RequestMessage = Extract<SwarmMessage, { type: 'request' | 'cancel' }>

/**
 * The number of bad patches after which a peer is asked only for whole chunks. The peer is not banned, because a patch
 * also fails if this node has since removed the data that the patch is based on.
 */
const MAX_BAD_PATCHES = 3

/**
 * A peer that chunks are downloaded from, over one channel. Each chunk is verified and stored before it is reported.
 */
export interface PeerSource {
  /**
   * Sends a `request` or `cancel` message. Messages go out in call order, even if a request must wait while similar
   * local data is hashed so that the peer can send a patch. Closes the channel on failure.
   */
  send(message: RequestMessage): void
  /** Bytes received since the last call. */
  came(): number
  readonly granter: Pick<CreditGranter, 'consider' | 'starves'>
  /** Resolves when the channel ends, with `unknown` if the peer does not know the image. Never rejects. */
  readonly ended: Promise<'closed' | 'unknown'>
  close(): void
}

export interface SourcesInit {
  readonly image: StoredImage
  readonly store: ChunkReader & ChunkWriter & ImageCatalog
  readonly traffic: Traffic
  readonly throttle: Throttle
  readonly pacer: Pacer
  readonly writeWindow: WriteWindow
  readonly log: Logger
  readonly now: () => Millis
  /** Aborted when the download ends. */
  readonly signal: AbortSignal
  /** The chunks requested from a peer that have not arrived yet. */
  asked(peer: NodeId): { readonly bytes: number; readonly chunks: number }
  /** Whether new chunks may bypass the page cache, because nothing is about to read them. */
  isCold(): boolean
  /** Passes an event to the swarm. Stored chunks are reported through `delivered` instead. */
  input(input: SwarmInput): void
  /** Reports that `count` chunks from `first` on are verified and on disk. */
  delivered(peer: NodeId, first: number, count: number): void
  /** Reports that part of a chunk has arrived. */
  partCame?(): void
  /** Reports that the store rejected a write. */
  failed(error: FleetError): void
}

/** Returns a function that makes a source for this download from a newly opened channel. */
export function createSources(init: SourcesInit): (channel: Channel) => PeerSource {
  const { image, store, traffic, writeWindow, log, input } = init
  const { digest, index } = image
  const hints = createDeltaHints(image, store)
  const load = createReceiverLoad()
  /** The number of bad patches from each peer. Reconnecting does not reset the count. */
  const badPatches = new Map<NodeId, number>()

  const decodeChunk = (message: ChunkMessage): Uint8Array | Promise<Uint8Array | undefined> | undefined => {
    const ref = index[message.index]
    if (ref === undefined) return undefined
    if (message.type === 'patch') return hints.patched(message)
    return message.type === 'chunk' ? message.bytes : load.decompressing(decompress(message.bytes, ref.length))
  }

  return channel => {
    const { peer } = channel
    const granter = createCreditGranter({ ...init, channel, asked: () => init.asked(peer) })
    /**
     * The chunks for which this peer was sent a delta hint, so that it can reply with a patch. Undefined while hints
     * are not used with this peer.
     */
    let hinted: Set<number> | undefined
    /** The previous send, which the next one waits for. */
    let lastSend: Promise<void> | undefined
    let counted = 0

    const close = (): void => {
      granter.close()
      channel.close()
    }
    const sendHints = async (told: Set<number>, indexes: readonly number[]): Promise<void> => {
      for (const at of indexes) {
        if (told.size >= MAX_HINTS || (badPatches.get(peer) ?? 0) >= MAX_BAD_PATCHES) return
        const like = await hints.like(at)
        if (like === undefined) continue
        told.add(at)
        await channel.send(encodeMessage(like))
      }
    }
    const sendWithHints = async (told: Set<number>, message: RequestMessage): Promise<void> => {
      await lastSend
      if (message.type === 'request') await sendHints(told, message.indexes)
      await channel.send(encodeMessage(message))
      if (message.type === 'cancel') for (const at of message.indexes) told.delete(at)
    }

    /**
     * Requests a chunk again in full, after the patch sent for it failed. The peer is not necessarily at fault, since
     * the local data that the patch refers to may have been deleted.
     */
    const onBadPatch = (at: number): void => {
      const times = (badPatches.get(peer) ?? 0) + 1
      badPatches.set(peer, times)
      if (times === MAX_BAD_PATCHES)
        log.warn(
          { peer, image: digest },
          `peer ${peer} sent ${times} patches that failed verification; requesting full chunks from it instead`,
        )
      // Another peer has delivered the chunk in the meantime.
      if (store.has(index[at]!.digest)) return input({ type: 'chunk', peer, index: at, good: true })
      // Do not await the send. If the peer stopped reading, this chunk would occupy the write window indefinitely.
      channel.send(encodeMessage({ type: 'request', indexes: [at] })).catch(close)
    }
    const verifyAndStore = async (message: ChunkMessage): Promise<void> => {
      const { type, index: at, bytes } = message
      const told = hinted?.delete(at) === true
      // The request was cancelled after the peer had begun to send the patch.
      if (type === 'patch' && !told && index[at] !== undefined && store.has(index[at].digest)) return
      const plain = type === 'patch' && !told ? undefined : await decodeChunk(message)
      const checksums = type === 'chunk' ? message.checksums : undefined
      const chunks = plain === undefined ? { bad: at } : verifyRun(index, at, plain, checksums)
      if ('bad' in chunks && type === 'patch' && told) {
        traffic.at(digest, peer).received += bytes.byteLength
        return onBadPatch(at)
      }
      if ('bad' in chunks) return input({ type: 'chunk', peer, index: chunks.bad, good: false })
      traffic.at(digest, peer).received += bytes.byteLength
      if (type === 'patch') hints.paid(plain!.byteLength - bytes.byteLength)
      try {
        await (init.isCold() ? store.putCold(...chunks) : store.put(...chunks))
      } catch (error) {
        return init.failed(toFleetError(error))
      }
      for (let behind = 1; behind < chunks.length; behind++) hinted?.delete(at + behind)
      init.delivered(peer, at, chunks.length)
    }

    const read = async (): PeerSource['ended'] => {
      const parts = createPartReader()
      await channel.send(encodeMessage({ type: 'open', image: digest, accepts: ACCEPTS }))
      granter.consider()
      for await (const frame of channel.frames) {
        let message = decodeMessage(frame)
        if (message.type === 'part') {
          granter.came(message.bytes.byteLength)
          init.partCame?.()
          const whole = parts.take(message)
          channel.memory.giveBack(frame)
          if (whole === undefined) continue
          message = whole
        }
        switch (message.type) {
          case 'bitmap':
            if (message.has.byteLength === 0 && index.length > 0) return 'unknown'
            if (message.patches && hints.isWorthTrying()) hinted ??= new Set()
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
            // Not awaited: the next chunk is read while this one is decompressed, verified and written.
            writeWindow.enter(
              Math.max(index[message.index]?.length ?? 0, bytes.byteLength),
              verifyAndStore(message).finally(() => channel.memory.giveBack(bytes)),
            )
            if (writeWindow.isFull()) await writeWindow.hasRoom()
            break
          }
          case 'refused':
            hinted?.delete(message.index)
            input({ type: 'refused', peer, index: message.index })
            break
          default:
            return 'closed'
        }
      }
      return 'closed'
    }

    return {
      send(given) {
        const message = given.type === 'request' ? { ...given, isBusy: load.isBusy() } : given
        if (hinted === undefined) channel.send(encodeMessage(message)).catch(close)
        else lastSend = sendWithHints(hinted, message).catch(close)
      },
      came() {
        const before = counted
        counted = channel.receivedBytes
        return counted - before
      },
      granter,
      ended: read().catch(error => {
        log.debug({ peer, reason: toFleetError(error).message }, 'chunk download channel closed with an error')
        return 'closed'
      }),
      close,
    }
  }
}

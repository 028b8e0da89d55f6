import type { Logger } from 'pino'
import type { ChunkRef } from '../../../protocol/index.ts'
import { checksumBefore, HEADROOM, type ImageStore } from '../../../rollout/index.ts'
import type { Channel } from '../../network/index.ts'
import { looksPackable, pack } from './compression.ts'
import { createPays } from './compression-policy.ts'
import type { PartSender } from './parts.ts'
import type { ChannelLikes } from './received-delta-hints.ts'
import { type Accepted, encodeMessage, encodeRunAround, LONGEST_RUN, type Message, RUN_HEAD, runTail } from './wire.ts'

/** What a patch has to be smaller than, as a share of its chunk. */
const WORTH = 0.9

/** Sends the chunks of one image over one channel, in the order in which they were asked for, each in the cheapest form that the peer takes. */
export interface ChunkSender {
  /** What the image does not have is passed over. Closes the channel where sending fails. */
  request(indexes: readonly number[]): void
  /** Of no effect on what has begun to leave, and maybe of none on what is being read. */
  cancel(indexes: readonly number[]): void
  /** Chunks that were asked for and have not begun to leave. */
  readonly waiting: number
}

export interface ChunkSenderInit {
  readonly channel: Channel
  readonly index: readonly ChunkRef[]
  readonly accepts: readonly Accepted[]
  readonly store: ImageStore
  readonly parts: PartSender
  readonly likes: ChannelLikes
  readonly log: Logger
  /** So many bytes of chunks were handed on, as they travel. */
  sent(bytes: number): void
}

/** Chunks that follow each other in the image, as they were read. */
interface Run {
  readonly first: number
  /** Views of `memory`; undefined what has to be read by itself. */
  readonly chunks: readonly (Uint8Array | undefined)[]
  readonly memory: Buffer
}

export function createChunkSender(init: ChunkSenderInit): ChunkSender {
  const { channel, index, accepts, store, parts, likes } = init
  const waiting = new Set<number>()
  const pays = createPays(performance.now())
  let sending = false
  /** All of the run before was cancelled while it was read. */
  let wasInVain = false

  /** The run that is next after `current`; undefined where nothing else waits. Never rejects. */
  const readNext = (current?: Run): Promise<Run> | undefined => {
    const refs: ChunkRef[] = []
    let first = 0
    let bytes = 0
    for (const at of waiting) {
      if (current !== undefined && at >= current.first && at < current.first + current.chunks.length) continue
      const ref = index[at]!
      if (refs.length === 0) first = at
      else if (at !== first + refs.length || bytes + HEADROOM + ref.length > LONGEST_RUN) break
      refs.push(ref)
      bytes += HEADROOM + ref.length
    }
    if (refs.length === 0) return undefined
    // The room before each further chunk is more than its checksum takes.
    const memory = channel.memory.take(bytes + runTail(1))
    return store.readMany(refs, memory).then(chunks => ({ first, chunks, memory }))
  }

  const isToPack = (bytes: Uint8Array): boolean => accepts.includes('br') && pays.packs && looksPackable(bytes)
  const goesWhole = ({ first, chunks, memory }: Run): boolean =>
    (chunks.length === 1 || accepts.includes('runs')) &&
    parts.isFree() &&
    chunks.every((bytes, at) => bytes !== undefined && waiting.has(first + at) && !likes.has(first + at)) &&
    !isToPack(memory)

  /** In one frame, from where it was read. */
  const sendWhole = async ({ first, chunks, memory }: Run): Promise<void> => {
    wasInVain = false
    const checksums = chunks.map(bytes => checksumBefore(bytes!))
    let end = HEADROOM
    for (const [at, bytes] of chunks.entries()) {
      waiting.delete(first + at)
      if (at > 0) memory.set(bytes!, end)
      end += bytes!.byteLength
    }
    await channel.send(encodeRunAround(first, memory.subarray(HEADROOM, end), checksums), HEADROOM - RUN_HEAD)
    pays.sent(performance.now(), { bytes: end - HEADROOM, packing: 0 })
    init.sent(end - HEADROOM)
  }

  const send = async (message: Extract<Message, { bytes: Uint8Array }>): Promise<void> => {
    await parts.send(encodeMessage(message), accepts.includes('parts'))
    init.sent(message.bytes.byteLength)
  }
  const sendChunk = async (at: number, bytes: Uint8Array): Promise<void> => {
    const patch = likes.patch(at, bytes)
    if (patch !== undefined && patch.byteLength <= WORTH * bytes.byteLength) {
      const packed = accepts.includes('br') && looksPackable(patch) ? await pack(patch) : undefined
      return send({
        type: 'patch',
        index: at,
        length: packed === undefined ? 0 : patch.byteLength,
        bytes: packed ?? patch,
      })
    }
    const start = performance.now()
    const tries = isToPack(bytes)
    const packed = tries ? await pack(bytes) : undefined
    const packing = tries ? performance.now() - start : 0
    await send(
      packed === undefined
        ? { type: 'chunk', index: at, bytes }
        : { type: 'packed', index: at, packing: 'br', bytes: packed },
    )
    pays.sent(performance.now(), { bytes: bytes.byteLength, packing })
  }
  /** Undefined where it is not here, or no longer. Rejects where it is and cannot be read: whoever asks again may have it then. */
  const readAlone = ({ digest }: ChunkRef): Promise<Uint8Array | undefined> =>
    store.read(digest).catch(error => {
      init.log.error({ err: error, chunk: digest }, 'a chunk that is asked for cannot be read')
      if (store.has(digest)) throw error
      return undefined
    })
  const sendEach = async ({ first, chunks, memory }: Run): Promise<void> => {
    // Not twice in a row: who asks and cancels would have the disk read without end, and nothing would wait for him to take it.
    if (wasInVain) waiting.add(first)
    wasInVain = !chunks.some((_, at) => waiting.has(first + at))
    for (let at = first; at < first + chunks.length; at++) {
      if (!waiting.delete(at)) continue
      const bytes = chunks[at - first] ?? (await readAlone(index[at]!))
      if (bytes !== undefined) await sendChunk(at, bytes)
      else {
        likes.forget(at)
        await channel.send(encodeMessage({ type: 'refused', index: at }))
      }
    }
    channel.memory.giveBack(memory)
  }

  /** One run is read while the one before it leaves, and no more: that is all that a peer holds here which asks and does not read. */
  const pump = async (): Promise<void> => {
    sending = true
    for (let reading = readNext(); reading !== undefined; reading ??= readNext()) {
      const run: Run = await reading
      reading = readNext(run)
      await (goesWhole(run) ? sendWhole(run) : sendEach(run))
    }
    sending = false
  }

  return {
    request(indexes) {
      for (const at of indexes) if (at < index.length) waiting.add(at)
      if (!sending) pump().catch(() => channel.close())
    },
    cancel(indexes) {
      for (const at of indexes) {
        waiting.delete(at)
        likes.forget(at)
      }
    },
    get waiting() {
      return waiting.size
    },
  }
}

import type { Logger } from 'pino'
import type { ChunkRef } from '../../../protocol/index.ts'
import { type ChunkReader, checksumBefore, HEADROOM } from '../../../rollout/index.ts'
import type { Channel } from '../../network/index.ts'
import { compress, looksCompressible } from './compression.ts'
import { createCompressionPolicy } from './compression-policy.ts'
import type { PartSender } from './parts.ts'
import type { ChannelHints } from './received-delta-hints.ts'
import {
  type Accepted,
  encodeMessage,
  encodeRunInPlace,
  MAX_RUN_BYTES,
  RUN_HEAD_BYTES,
  runTail,
  type SwarmMessage,
} from './wire.ts'

/** A patch is sent only if it is at most this share of its chunk's size. */
const MAX_PATCH_RATIO = 0.9

/** Sends one image's chunks over one channel, in request order, each in the cheapest form that the peer accepts. */
export interface ChunkSender {
  /**
   * Queues chunks, ignoring indexes outside the image. `isBusy` is the request's flag. Closes the channel if sending
   * fails.
   */
  request(indexes: readonly number[], isBusy?: boolean): void
  /** Dequeues chunks. A chunk that is already being read or sent may still arrive. */
  cancel(indexes: readonly number[]): void
  /** The number of queued chunks. */
  readonly waiting: number
}

export interface ChunkSenderInit {
  readonly channel: Channel
  readonly index: readonly ChunkRef[]
  readonly accepts: readonly Accepted[]
  readonly store: ChunkReader
  readonly parts: PartSender
  readonly hints: ChannelHints
  readonly log: Logger
  /** Reports chunk bytes sent, counted after compression or patching. */
  sent(bytes: number): void
}

/** Consecutive chunks of the image, read from the store together. */
interface Run {
  readonly first: number
  /** The chunks, as views into `memory`. An entry is undefined if that chunk must be read separately. */
  readonly chunks: readonly (Uint8Array | undefined)[]
  readonly memory: Buffer
}

export const isWorthSending = (patch: Uint8Array | undefined, chunk: Uint8Array): patch is Uint8Array =>
  patch !== undefined && patch.byteLength <= MAX_PATCH_RATIO * chunk.byteLength

export async function patchMessage(
  index: number,
  patch: Uint8Array,
  mayCompress: boolean,
): Promise<Extract<SwarmMessage, { type: 'patch' }>> {
  const packed = mayCompress && looksCompressible(patch) ? await compress(patch) : undefined
  return { type: 'patch', index, length: packed === undefined ? 0 : patch.byteLength, bytes: packed ?? patch }
}

export function createChunkSender(init: ChunkSenderInit): ChunkSender {
  const { channel, index, accepts, store, parts, hints } = init
  const waiting = new Set<number>()
  const policy = createCompressionPolicy(performance.now())
  let sending = false
  /** Whether the peer cancelled the whole previous batch of chunks while it was being read from disk. */
  let lastRunCancelled = false

  /**
   * Reads the next run of consecutive queued chunks after `current`, or returns undefined if there is none. The promise
   * never rejects.
   */
  const readNext = (current?: Run): Promise<Run> | undefined => {
    const refs: ChunkRef[] = []
    let first = 0
    let bytes = 0
    for (const at of waiting) {
      if (current !== undefined && at >= current.first && at < current.first + current.chunks.length) continue
      const ref = index[at]!
      if (refs.length === 0) first = at
      else if (at !== first + refs.length || bytes + HEADROOM + ref.length > MAX_RUN_BYTES) break
      refs.push(ref)
      bytes += HEADROOM + ref.length
    }
    if (refs.length === 0) return undefined
    // The frame ends with one checksum per chunk, but only one needs extra space. The others fit in the space freed
    // when `sendAsOneFrame` closes the gaps between the chunks.
    const memory = channel.memory.take(bytes + runTail(1))
    return store.readMany(refs, memory).then(chunks => ({ first, chunks, memory }))
  }

  /** Whether to compress a chunk. If either end has a rate limit or budget, saving bytes takes priority over speed. */
  const shouldCompress = (bytes: Uint8Array): boolean =>
    accepts.includes('br') && (policy.shouldCompress || !parts.isFree()) && looksCompressible(bytes)
  const fitsOneFrame = ({ first, chunks, memory }: Run): boolean =>
    (chunks.length === 1 || accepts.includes('runs')) &&
    parts.isFree() &&
    chunks.every((bytes, at) => bytes !== undefined && waiting.has(first + at) && !hints.has(first + at)) &&
    !shouldCompress(memory)

  /** Sends consecutive chunks as one frame, which is built in the buffer that they were read into. */
  const sendAsOneFrame = async ({ first, chunks, memory }: Run): Promise<void> => {
    lastRunCancelled = false
    const checksums = chunks.map(bytes => checksumBefore(bytes!))
    let end = HEADROOM
    for (const [at, bytes] of chunks.entries()) {
      waiting.delete(first + at)
      if (at > 0) memory.set(bytes!, end)
      end += bytes!.byteLength
    }
    await channel.send(encodeRunInPlace(first, memory.subarray(HEADROOM, end), checksums), HEADROOM - RUN_HEAD_BYTES)
    policy.sent(performance.now(), { bytes: end - HEADROOM, packing: 0 })
    init.sent(end - HEADROOM)
  }

  const send = async (message: Extract<SwarmMessage, { bytes: Uint8Array }>): Promise<void> => {
    await parts.send(encodeMessage(message), accepts.includes('parts'))
    init.sent(message.bytes.byteLength)
  }
  const sendChunk = async (at: number, bytes: Uint8Array): Promise<void> => {
    const patch = hints.patch(at, bytes)
    if (isWorthSending(patch, bytes)) return send(await patchMessage(at, patch, accepts.includes('br')))
    const start = performance.now()
    const tries = shouldCompress(bytes)
    const packed = tries ? await compress(bytes) : undefined
    const packing = tries ? performance.now() - start : 0
    await send(
      packed === undefined
        ? { type: 'chunk', index: at, bytes }
        : { type: 'packed', index: at, packing: 'br', bytes: packed },
    )
    policy.sent(performance.now(), { bytes: bytes.byteLength, packing })
  }
  /**
   * Reads one chunk, or returns undefined if it is gone. Rejects on a temporary read error, so that the peer retries.
   */
  const readAlone = ({ digest }: ChunkRef): Promise<Uint8Array | undefined> =>
    store.read(digest).catch(error => {
      init.log.error({ err: error, chunk: digest }, 'failed to read a chunk that a peer requested')
      if (store.has(digest)) throw error
      return undefined
    })
  const sendEach = async ({ first, chunks, memory }: Run): Promise<void> => {
    // If the peer cancelled every chunk of the previous read, send this read's first chunk even if it is cancelled too.
    // Otherwise a peer could cause unlimited disk reads with no back-pressure, by requesting and cancelling repeatedly.
    if (lastRunCancelled) waiting.add(first)
    lastRunCancelled = !chunks.some((_, at) => waiting.has(first + at))
    for (let at = first; at < first + chunks.length; at++) {
      if (!waiting.delete(at)) continue
      const bytes = chunks[at - first] ?? (await readAlone(index[at]!))
      if (bytes !== undefined) await sendChunk(at, bytes)
      else {
        hints.forget(at)
        await channel.send(encodeMessage({ type: 'refused', index: at }))
      }
    }
    channel.memory.giveBack(memory)
  }

  /** Sends the queued chunks. Reads only one batch ahead, which bounds the memory held for a stalled peer. */
  const pump = async (): Promise<void> => {
    sending = true
    for (let reading = readNext(); reading !== undefined; reading ??= readNext()) {
      const run: Run = await reading
      reading = readNext(run)
      await (fitsOneFrame(run) ? sendAsOneFrame(run) : sendEach(run))
    }
    sending = false
  }

  return {
    request(indexes, isBusy = false) {
      policy.receiverIs(isBusy ? 'busy' : 'ready')
      for (const at of indexes) if (at < index.length) waiting.add(at)
      if (!sending) pump().catch(() => channel.close())
    },
    cancel(indexes) {
      for (const at of indexes) {
        waiting.delete(at)
        hints.forget(at)
      }
    },
    get waiting() {
      return waiting.size
    },
  }
}

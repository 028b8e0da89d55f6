import { setImmediate as nextTurn } from 'node:timers/promises'
import type { Stream } from '@libp2p/interface'
import { decode, encode } from 'it-length-prefixed'
import { pipe } from 'it-pipe'
import type { Uint8ArrayList } from 'uint8arraylist'
import { FleetError } from '../../../protocol/index.ts'
import { onStreamEnd } from '../libp2p/muxer.ts'
import type { FrameMemory } from '../network.ts'
import { unpooledMemory } from './frame-memory.ts'

/** The number of frames read from one stream before yielding to the event loop. They take a few milliseconds. */
export const FRAMES_PER_TURN = 64

/**
 * The maximum number of fragments per frame: about one per 64 bytes. Without a limit, a 2 MiB frame sent byte by byte
 * would use 300 MiB of memory, at about 150 bytes per buffered fragment.
 */
const maxPieces = (maxFrame: number): number => 1_024 + maxFrame / 64

/** A libp2p stream as length-prefixed frames. */
export interface Frames {
  /**
   * Incoming frames. Ends when the peer closes or the connection drops. Throws on a reset, and throws `corrupt` on a
   * malformed or oversized frame.
   */
  readonly incoming: AsyncGenerator<Uint8Array, void, undefined>
  /** Resolves when the sending side has ended, for any reason. Never rejects. */
  readonly over: Promise<void>
  /** Bytes received, including those of an incomplete frame. */
  readonly receivedBytes: number
  /** The allocator for sent and received frames. */
  readonly memory: FrameMemory
  /** Bytes that were given to `send` and that the transport has not taken yet. */
  readonly queuedBytes: number
  /**
   * Resolves once the transport has taken the frame, which provides back-pressure. Rejects if the stream ends first.
   * For a frame allocated from `memory`, `headroom` is the number of bytes before the frame that may be overwritten.
   */
  send(frame: Uint8Array, headroom?: number): Promise<void>
  /** Sends what is queued, then ends our side. Resolves when that is done or the stream is gone; never rejects. */
  end(): Promise<void>
  /** Ends both sides at once; the peer sees a reset. */
  abort(reason: Error): void
}

export function frames(stream: Stream, maxFrame: number): Frames {
  const outbox = createOutbox()
  const lost = (cause?: unknown) => outbox.fail(new Error('the stream was closed', { cause }))
  pipe(outbox.source, stream.sink).then(() => lost(), lost)
  onStreamEnd(stream, lost)
  let receivedBytes = 0
  const onBytes = (bytes: number): void => {
    receivedBytes += bytes
  }
  return {
    incoming: framesIn(stream.source, maxFrame, onBytes),
    over: outbox.over,
    get receivedBytes() {
      return receivedBytes
    },
    get queuedBytes() {
      return outbox.queuedBytes
    },
    // The muxer holds sent buffers for an unknown time, so they cannot be pooled.
    memory: unpooledMemory,
    send: frame => outbox.push(encode.single(frame)),
    end() {
      outbox.end()
      return outbox.over
    },
    abort(reason) {
      outbox.fail(reason)
      stream.abort(reason)
    },
  }
}

/**
 * Decodes length-prefixed frames and reports each piece's size to `onBytes`. Throws `corrupt` on a malformed or oversized
 * frame.
 */
export function framesIn(
  bytes: AsyncIterable<Uint8Array | Uint8ArrayList>,
  maxFrame: number,
  onBytes: (bytes: number) => void = () => {},
): AsyncGenerator<Uint8Array, void, undefined> {
  let pieces = 0
  return pipe(
    bytes,
    async function* (source) {
      for await (const piece of source) {
        if (++pieces > maxPieces(maxFrame))
          throw new FleetError('corrupt', 'the peer sent a frame in too many fragments')
        onBytes(piece.byteLength)
        yield piece
      }
    },
    source => decode(source, { maxDataLength: maxFrame, maxLengthLength: 5 }),
    async function* (source) {
      try {
        let taken = 0
        for await (const frame of source) {
          pieces = 0
          yield frame.subarray()
          // Yield regularly: a buffered mebibyte of tiny frames would block the event loop for a second.
          if (++taken % FRAMES_PER_TURN === 0) await nextTurn()
        }
      } catch (error) {
        throw isMalformed(error)
          ? new FleetError('corrupt', `the peer sent a malformed frame: ${error.message}`)
          : error
      }
    },
  )
}

/** Tells invalid framing from a stream that ended in the middle of a frame. */
function isMalformed(error: unknown): error is Error {
  return error instanceof Error && /^Invalid(MessageLength|DataLength|DataLengthLength)Error$/.test(error.name)
}

/** Reads one frame, or undefined if the peer has closed. `signal` aborts the stream. */
export async function nextFrame(from: Frames, signal: AbortSignal): Promise<Uint8Array | undefined> {
  const abort = () => from.abort(new Error('gave up waiting for the peer to send a message'))
  if (signal.aborted) abort()
  signal.addEventListener('abort', abort, { once: true })
  try {
    const { value } = await from.incoming.next()
    return value ?? undefined
  } finally {
    signal.removeEventListener('abort', abort)
  }
}

interface Outbox {
  /** Resolves once the outbox is closed and drained. */
  readonly over: Promise<void>
  readonly source: AsyncIterable<Uint8ArrayList>
  readonly queuedBytes: number
  push(bytes: Uint8ArrayList): Promise<void>
  end(): void
  fail(reason: Error): void
}

/**
 * Creates a queue of outgoing data. `push` resolves once libp2p has sent the item and asks for the next one. The queue
 * is a hand-written iterator, not a generator, because libp2p ends a sink with `return`, which must interrupt a pending
 * `next`.
 */
function createOutbox(): Outbox {
  type Item = { bytes: Uint8ArrayList; sent: () => void; failed: (reason: Error) => void }
  const queue: Item[] = []
  let taken: Item | undefined
  let waiting: ((result: IteratorResult<Uint8ArrayList>) => void) | undefined
  let state: 'open' | 'ending' | 'closed' = 'open'
  let queuedBytes = 0
  let reason = new Error('the stream was closed')

  let finished!: () => void
  const over = new Promise<void>(resolve => {
    finished = resolve
  })

  const done = { done: true, value: undefined } as const
  const settleTaken = () => {
    if (taken === undefined) return
    queuedBytes -= taken.bytes.byteLength
    taken.sent()
    taken = undefined
  }
  const take = (item: Item): IteratorResult<Uint8ArrayList> => {
    taken = item
    return { done: false, value: item.bytes }
  }
  const fail = (error: Error) => {
    if (state === 'closed') return
    state = 'closed'
    reason = error
    const lost = [...(taken === undefined ? [] : [taken]), ...queue.splice(0)]
    taken = undefined
    queuedBytes = 0
    for (const item of lost) item.failed(error)
    waiting?.(done)
    waiting = undefined
    finished()
  }
  const iterator: AsyncIterator<Uint8ArrayList> = {
    async next() {
      settleTaken()
      const item = queue.shift()
      if (item !== undefined) return take(item)
      if (state === 'open') {
        return new Promise(resolve => {
          waiting = resolve
        })
      }
      return done
    },
    async return() {
      fail(reason)
      return done
    },
  }

  return {
    over,
    source: { [Symbol.asyncIterator]: () => iterator },
    get queuedBytes() {
      return queuedBytes
    },
    push(bytes) {
      if (state !== 'open') return Promise.reject(reason)
      queuedBytes += bytes.byteLength
      return new Promise((sent, failed) => {
        const item = { bytes, sent, failed }
        if (waiting === undefined) {
          queue.push(item)
          return
        }
        waiting(take(item))
        waiting = undefined
      })
    },
    end() {
      if (state !== 'open') return
      state = 'ending'
      waiting?.(done)
      waiting = undefined
    },
    fail,
  }
}

import { CHUNK, FleetError, type Millis } from '../../../protocol/index.ts'
import type { Channel } from '../../network/index.ts'
import type { Pacer } from './pacer.ts'
import type { Throttle } from './throttle.ts'
import { decodeMessage, encodeMessage, type SwarmMessage } from './wire.ts'

/*
 * Splits chunks into parts when a rate limit applies, because a chunk of up to 256 KiB can take over a second on a slow
 * link. A part is sent once the sender's rate limits allow it and the receiver has granted credit, as in HTTP/2 flow
 * control (RFC 9113, 5.2).
 */

/** The maximum size of one part. */
const MAX_PART_BYTES = 64 * 1024
/** The maximum number of bytes that a message's framing adds to the size of its chunk. */
const FRAMING_BYTES = 64
/** The largest message that may arrive in parts. */
const MAX_MESSAGE_BYTES = CHUNK.max + FRAMING_BYTES
/** A sender that has credit but sends nothing for this long gets no more, which bounds its burst when it resumes. */
const PAUSED_AFTER_MS = 500

/** Sends one message at a time: split into parts if a rate limit applies, otherwise as one frame. */
export interface PartSender {
  /**
   * Sends a frame, and resolves once the channel has accepted all of it. Set `inParts` if the receiver accepts parts.
   * Rejects if the channel closes or the signal is aborted.
   */
  send(frame: Uint8Array, inParts: boolean): Promise<void>
  /** Whether neither end currently limits the rate. */
  isFree(): boolean
  /** Adds credit from the receiver. null means unlimited. */
  credit(bytes: number | null): void
}

export function createPartSender(channel: Channel, throttle: Throttle, signal: AbortSignal): PartSender {
  let credit = Number.POSITIVE_INFINITY
  let wake = (): void => {}
  signal.addEventListener('abort', () => wake(), { once: true })

  const credited = async (): Promise<void> => {
    while (credit <= 0) {
      signal.throwIfAborted()
      await new Promise<void>(resolve => {
        wake = resolve
      })
    }
  }
  const isFree = (): boolean => credit === Number.POSITIVE_INFINITY && !throttle.limits(channel.peer)
  return {
    isFree,
    async send(frame, inParts) {
      if (isFree()) return channel.send(frame)
      if (!inParts) {
        for (let at = 0; at < frame.byteLength;) at += await throttle.take(channel.peer, frame.byteLength - at, signal)
        return channel.send(frame)
      }
      for (let at = 0; at < frame.byteLength;) {
        await credited()
        const most = Math.min(frame.byteLength - at, credit, MAX_PART_BYTES)
        const end = at + (await throttle.take(channel.peer, most, signal))
        credit -= end - at
        const last = end === frame.byteLength
        await channel.send(encodeMessage({ type: 'part', last, bytes: frame.subarray(at, end) }))
        at = end
      }
    },
    credit(bytes) {
      if (bytes === null) credit = Number.POSITIVE_INFINITY
      else credit = (credit === Number.POSITIVE_INFINITY ? 0 : credit) + bytes
      wake()
    },
  }
}

/** Reassembles messages from parts. */
export interface PartReader {
  /** Returns the message that this part completes, if any. Throws `too-large` or `corrupt` on invalid parts. */
  take(part: Extract<SwarmMessage, { type: 'part' }>): SwarmMessage | undefined
}

export function createPartReader(): PartReader {
  /**
   * All parts are copied into this buffer. If they were kept in a list, a peer could exhaust memory by sending one-byte
   * parts.
   */
  let held = Buffer.alloc(0)
  let bytes = 0
  return {
    take(part) {
      const from = bytes
      bytes += part.bytes.byteLength
      if (bytes > MAX_MESSAGE_BYTES || (part.bytes.byteLength === 0 && !part.last))
        throw new FleetError(
          'too-large',
          'invalid image transfer data: the peer sent an oversized multi-part message or an empty part',
        )
      if (held.byteLength < bytes) {
        const larger = Buffer.allocUnsafeSlow(Math.min(MAX_MESSAGE_BYTES, Math.max(bytes, 2 * held.byteLength)))
        held.copy(larger, 0, 0, from)
        held = larger
      }
      held.set(part.bytes, from)
      if (!part.last) return undefined
      const message = decodeMessage(held.subarray(0, bytes))
      held = Buffer.alloc(0)
      bytes = 0
      if (message.type !== 'chunk' && message.type !== 'packed' && message.type !== 'patch')
        throw new FleetError(
          'corrupt',
          'invalid image transfer data: the peer sent a multi-part message that is not a chunk',
        )
      return message
    },
  }
}

/** Flow control for a download: grants a peer credit, as this node's rate limits and link speed allow. */
export interface CreditGranter {
  /** Recomputes how many bytes the sender may send, after a new request or a change of limits. */
  consider(): void
  /** Records the arrival of part of a chunk that the sender split to meet a rate limit. */
  came(bytes: number): void
  /** Whether the sender has used up its credit: the bytes that this node has allowed it to send. */
  starves(): boolean
  close(): void
}

export function createCreditGranter(init: {
  readonly channel: Channel
  readonly throttle: Throttle
  readonly pacer: Pacer
  /** The chunks requested from this sender that have not arrived yet. */
  readonly asked: () => { readonly bytes: number; readonly chunks: number }
  readonly now: () => Millis
  readonly signal: AbortSignal
}): CreditGranter {
  const { channel, throttle, pacer, now } = init
  const lane = pacer.lane()
  const closing = new AbortController()
  const signal = AbortSignal.any([init.signal, closing.signal])
  /**
   * The credit that the sender has not used yet, or less. Negative if parts were in flight when flow control began.
   * Undefined while the sender needs no credit.
   */
  let unused: number | undefined
  /** When the sender last sent a part or had no credit. */
  let activeAt = now()
  let wake = (): void => {}
  signal.addEventListener('abort', () => wake(), { once: true })
  let giving = false

  const hasCredit = (): boolean => unused !== undefined && unused > 0
  const isPaused = (): boolean => hasCredit() && throttle.limits(channel.peer) && now() - activeAt > PAUSED_AFTER_MS

  const lacks = (): number => {
    const { bytes, chunks } = init.asked()
    return bytes + chunks * FRAMING_BYTES - (unused ?? 0)
  }
  const give = async (): Promise<void> => {
    while (!signal.aborted) {
      if (pacer.free && !throttle.limits(channel.peer)) {
        lane.settled(0)
        if (unused === undefined) return
        unused = undefined
        return channel.send(encodeMessage({ type: 'credit', bytes: null }))
      }
      if (unused === undefined) {
        unused = 0
        await channel.send(encodeMessage({ type: 'credit', bytes: 0 }))
      }
      if (lacks() <= 0) return lane.settled(init.asked().bytes)
      const paced = pacer.free ? lacks() : await lane.take(lacks, signal)
      // Congestion control allows all `paced` bytes at once, but the rate limit may allow fewer at a time, so grant
      // them to the peer in steps.
      for (let left = paced; left > 0;) {
        if (isPaused()) await new Promise<void>(resolve => (wake = resolve))
        const bytes = await throttle.take(channel.peer, left, signal)
        if (!hasCredit()) activeAt = now()
        left -= bytes
        unused += bytes
        await channel.send(encodeMessage({ type: 'credit', bytes }))
      }
    }
  }
  let again = false
  const consider = (): void => {
    if (unused === undefined && pacer.free && !throttle.limits(channel.peer)) return
    // No requests remain, so cancel any wait for credit from the pacer.
    if (giving && init.asked().bytes === 0) lane.settled(0)
    again = true
    if (!giving) void giveAll()
  }
  /** Grants credit repeatedly, until no new request has arrived during the last pass. */
  const giveAll = async (): Promise<void> => {
    giving = true
    try {
      while (again) {
        again = false
        await give()
      }
    } catch {
      // The channel has closed. Ignore the error here, because the channel's reader reports it.
    } finally {
      giving = false
    }
  }
  return {
    consider,
    came(bytes) {
      lane.came(bytes)
      throttle.received(channel.peer, bytes)
      if (unused !== undefined) unused -= bytes
      activeAt = now()
      wake()
      consider()
    },
    starves: () => unused !== undefined && unused <= 0,
    close() {
      // With compression, the peer sends fewer bytes than it was allowed to. Return the unused bytes to the rate
      // limiter, unless a chunk may still be in flight.
      if (!closing.signal.aborted && hasCredit() && init.asked().bytes === 0) throttle.refund(channel.peer, unused!)
      closing.abort()
      lane.settled(0)
    },
  }
}

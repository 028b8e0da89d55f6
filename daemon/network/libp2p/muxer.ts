import { yamux } from '@chainsafe/libp2p-yamux'
import type { ComponentLogger, Stream, StreamMuxer, StreamMuxerFactory } from '@libp2p/interface'
import { BEAT, isBeat } from '../links/heartbeat.ts'
import { createReadPacer } from '../streams/read-pacer.ts'
import { pushFrame } from './patches/index.ts'

/** Controls one connection's muxer. */
export interface MuxerGuard {
  /** Lifts the pre-admission stream limit, and from now on calls `onBytes` whenever data arrives. */
  admit(onBytes: () => void): void
  /** Sends a heartbeat, which only triggers the peer's `onBytes`. */
  beat(): void
}

/**
 * The number of streams that a peer may open before admission: one for the handshake, and a few that may arrive just
 * before the handshake ends. Each stream buffers up to one yamux window, so this limits an unadmitted peer's memory
 * use.
 */
const UNADMITTED_STREAMS = 6

/** The stream limit for an admitted peer. It covers the link, gossip, and all concurrent requests and channels. */
const MEMBER_STREAMS = 512

/** The largest payload that fits in one Noise message (65,535 bytes) together with its authentication tag. */
const NOISE_MESSAGE = 65_535 - 16

const guards = new WeakMap<Stream, MuxerGuard>()
const endings = new WeakMap<Stream, () => void>()

/** Returns the admission and heartbeat controls of the connection that carries this stream. */
export function guardOf(stream: Stream): MuxerGuard | undefined {
  return guards.get(stream)
}

/**
 * Calls `listener` when the stream has ended, been reset or lost its connection. A writer would otherwise miss a reset,
 * because multistream-select queues its writes. A stream can have only one listener.
 */
export function onStreamEnd(stream: Stream, listener: () => void): void {
  if (stream.timeline.close !== undefined) listener()
  else endings.set(stream, listener)
}

/** yamux with a stream limit before admission and a callback for incoming bytes. */
export function guardedYamux(): (components: { logger: ComponentLogger }) => StreamMuxerFactory {
  const create = yamux({
    enableKeepAlive: false, // the failure detector's probes serve as keepalives
    maxInboundStreams: MEMBER_STREAMS,
    maxOutboundStreams: MEMBER_STREAMS,
    // The window also bounds how much data can delay a probe on the same connection.
    maxStreamWindowSize: 1024 * 1024,
    maxMessageSize: NOISE_MESSAGE,
  })
  return components => {
    const factory = create(components)
    return {
      protocol: factory.protocol,
      createStreamMuxer: (init = {}) => {
        let admitted = false
        let onBytes = () => {}
        let opened = 0
        const grants = coalescedGrants()
        const guard: MuxerGuard = {
          admit(listener) {
            admitted = true
            onBytes = listener
          },
          beat: () => pushFrame(muxer, BEAT),
        }
        const muxer = factory.createStreamMuxer({
          ...init,
          onStreamEnd(stream) {
            grants.forget(Number(stream.id))
            endings.get(stream)?.()
            init.onStreamEnd?.(stream)
          },
          onIncomingStream(stream) {
            opened++
            if (!admitted && opened > UNADMITTED_STREAMS) {
              stream.abort(new Error('the peer opened too many streams before proving fleet membership'))
              return
            }
            guards.set(stream, guard)
            init.onIncomingStream?.(stream)
          },
        })
        return guarded(muxer, guard, () => onBytes(), grants.filter)
      },
    }
  }
}

type Source = StreamMuxer['source']

function guarded(
  muxer: StreamMuxer,
  guard: MuxerGuard,
  onBytes: () => void,
  filter: (source: Source) => Source,
): StreamMuxer {
  const pacer = createReadPacer()
  const outgoing = filter(muxer.source)
  const stopWriting = outgoing.return.bind(outgoing)
  // A failed write ends `outgoing`, which makes yamux destroy every stream. Before that happens, deliver the incoming
  // frames that the pacer is still delaying.
  outgoing.return = value => pacer.flushBefore(() => stopWriting(value))
  return {
    protocol: muxer.protocol,
    source: outgoing,
    get streams() {
      return muxer.streams
    },
    sink: source =>
      muxer.sink(
        (async function* () {
          for await (const piece of source) {
            onBytes()
            if (isBeat(piece)) continue
            await pacer.wait()
            yield piece
          }
        })(),
      ),
    async newStream(name) {
      const stream = await muxer.newStream(name)
      guards.set(stream, guard)
      return stream
    },
    close: options => pacer.flushBefore(() => muxer.close(options)),
    abort: error => muxer.abort(error),
  }
}

/**
 * The smallest window update that is sent. This is half of yamux's initial window, so holding back smaller updates
 * never blocks a sender.
 */
const SMALLEST_GRANT = 128 * 1024

/**
 * Batches window updates to avoid the silly window syndrome (RFC 813). yamux grants credit after every read and the
 * sender uses it at once, so without this, frames shrink and throughput falls ninefold.
 */
export function coalescedGrants() {
  const held = new Map<number, number>()
  return {
    forget: (stream: number) => void held.delete(stream),
    async *filter(source: Source): Source {
      for await (const frame of source) {
        const grant = frame instanceof Uint8Array ? plainGrant(frame) : undefined
        if (grant === undefined) {
          yield frame
          continue
        }
        const credit = (held.get(grant.stream) ?? 0) + grant.bytes
        if (credit < SMALLEST_GRANT) {
          held.set(grant.stream, credit)
          continue
        }
        held.delete(grant.stream)
        yield windowUpdate(grant.stream, credit)
      }
    },
  }
}

// yamux frame header (hashicorp/yamux, spec.md): version 0, type, flags (2), stream (4), length (4), big endian.
const HEADER = 12
const WINDOW_UPDATE = 1

/** Parses a yamux window update. Returns undefined for other frames, and for updates that open or close a stream. */
function plainGrant(frame: Uint8Array): { stream: number; bytes: number } | undefined {
  if (frame.byteLength !== HEADER || frame[1] !== WINDOW_UPDATE) return undefined
  const view = new DataView(frame.buffer, frame.byteOffset, HEADER)
  return view.getUint16(2) === 0 ? { stream: view.getUint32(4), bytes: view.getUint32(8) } : undefined
}

function windowUpdate(stream: number, bytes: number): Uint8Array {
  const frame = new Uint8Array(HEADER)
  const view = new DataView(frame.buffer)
  view.setUint8(1, WINDOW_UPDATE)
  view.setUint32(4, stream)
  view.setUint32(8, bytes)
  return frame
}

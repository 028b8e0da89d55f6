import { once } from 'node:events'
import type { OnReadOpts } from 'node:net'
import { setImmediate as nextTurn } from 'node:timers/promises'
import {
  type ConnectionOptions,
  connect,
  createSecureContext,
  createServer,
  type SecureContext,
  type Server,
  type TLSSocket,
} from 'node:tls'
import type { Endpoint } from '../addresses/address.ts'
import type { FrameMemory } from '../network.ts'
import { FRAMES_PER_TURN, type Frames } from '../streams/frames.ts'
import { createFrameReader } from './frame-reader.ts'
import type { BulkOffer } from './offer.ts'
import { type Pieces, piecesFor, piecesOf } from './pieces.ts'

/**
 * TLS 1.3 with a pre-shared key and ephemeral Diffie-Hellman (RFC 8446, section 2.2), which gives forward secrecy. No
 * certificate is needed: the key was sent over an admitted connection, so knowing it authenticates both peers. Keys
 * supplied by a callback work only with SHA-256 cipher suites.
 */
const SUITES = {
  minVersion: 'TLSv1.3',
  maxVersion: 'TLSv1.3',
  ciphers: 'TLS_AES_128_GCM_SHA256:TLS_CHACHA20_POLY1305_SHA256',
  // Prefer X25519. With an older peer, Node.js may otherwise pick P-384, which is slow in OpenSSL.
  ecdhCurve: 'X25519:P-256:P-384',
  // An empty list stops Node.js from parsing its bundled certificate authorities.
  ca: [] as string[],
} as const

/** The TLS handshake timeout, in milliseconds. */
export const HANDSHAKE_TIMEOUT = 5_000
/** How many bytes are read ahead of the consumer. The largest chunk message fits without pausing the socket. */
const READ_AHEAD_BYTES = 768 * 1024
/** Memory overhead of a queued frame. */
const FRAME_OVERHEAD_BYTES = 128
/** The number of queued bytes at which `send` applies back-pressure. */
const MAX_QUEUED_BYTES = 256 * 1024

/** One end of a TLS connection. */
export interface TlsEndpoint {
  readonly socket: TLSSocket
  readonly pieces: Pieces
}

/**
 * Creates a TLS server that does not listen on a port. Pass sockets to it with `emit('connection', socket)`. `secretOf`
 * looks up a key by the identity that the client sends. An unknown identity fails the handshake.
 */
export function bulkServer(
  secretOf: (socket: TLSSocket, name: string) => Uint8Array | undefined,
  on: (end: TlsEndpoint) => void,
): Server {
  const server = createServer({
    ...SUITES,
    handshakeTimeout: HANDSHAKE_TIMEOUT,
    // biome-ignore lint/plugin: Node.js documents null as a refusal, but its types do not allow null.
    pskCallback: (socket, name) => (secretOf(socket, name) ?? null) as unknown as Uint8Array,
  })
  server.on('secureConnection', socket => on({ socket, pieces: piecesOf(socket) }))
  // Node.js closes the socket after a failed handshake, but not after a handshake timeout.
  server.on('tlsClientError', (_error, socket) => void socket.destroy())
  return server
}

/** The TLS context. All connections share it, because creating one costs as much as a handshake. */
let secureContext: SecureContext | undefined

/**
 * Connects over TLS with the pre-shared key that the peer sent in `offer`. Rejects if the server is unreachable or does
 * not know the key.
 */
export async function bulkConnect(
  { host, port }: Endpoint,
  offer: BulkOffer,
  signal: AbortSignal,
): Promise<TlsEndpoint> {
  secureContext ??= createSecureContext(SUITES)
  const { onread, of } = piecesFor()
  // Node.js accepts `onread` for TLS sockets too (net.md, "new net.Socket"), but `ConnectionOptions` omits it.
  const options: ConnectionOptions & { readonly onread: OnReadOpts } = {
    secureContext,
    host,
    port,
    onread,
    pskCallback: () => ({ psk: offer.secret, identity: offer.name }),
    // Reject any certificate, even a trusted one. A server that presents one has not proved that it knows the
    // pre-shared key.
    checkServerIdentity: (_host, certificate) =>
      certificate?.raw === undefined
        ? undefined
        : new Error('the peer presented a TLS certificate instead of using the pre-shared key'),
  }
  const socket = connect(options)
  const abort = (): void => void socket.destroy(new Error('the bulk connection attempt was cancelled'))
  signal.addEventListener('abort', abort, { once: true })
  try {
    if (signal.aborted) abort()
    await once(socket, 'secureConnect')
    if (socket.getPeerCertificate()?.raw !== undefined)
      throw new Error('the peer presented a TLS certificate instead of using the pre-shared key')
    return { socket, pieces: of(socket) }
  } catch (error) {
    socket.destroy()
    throw error
  } finally {
    signal.removeEventListener('abort', abort)
  }
}

/** Wraps a TLS connection as length-prefixed frames. Calls `heard` in each event loop turn that receives data. */
export function socketFrames(
  { socket, pieces }: TlsEndpoint,
  maxFrame: number,
  memory: FrameMemory,
  heard: () => void,
): Frames {
  socket.setNoDelay(true)
  socket.on('error', () => undefined) // reported through `incoming` and `send`
  const over = new Promise<void>(resolve => {
    socket.once('finish', resolve)
    socket.once('close', () => resolve())
  })
  const waiting: { sent: () => void; failed: (reason: Error) => void }[] = []
  const queue: { readonly bytes: Uint8Array; readonly borrowed: boolean }[] = []
  let queued = 0
  let writing = false
  let ending = false
  /** Writes one buffer at a time, because Node.js copies concurrent writes into a newly allocated buffer. */
  const writeNext = (): void => {
    const next = queue.shift()
    writing = next !== undefined
    if (next !== undefined) socket.write(next.bytes, error => written(next, error))
    else if (ending) socket.end()
  }
  const written = ({ bytes, borrowed }: (typeof queue)[number], error: Error | null | undefined): void => {
    queued -= bytes.byteLength
    if (borrowed) memory.giveBack(bytes)
    if (error) return // reported when the connection closes
    writeNext()
    if (queued <= MAX_QUEUED_BYTES) for (const { sent } of waiting.splice(0)) sent()
  }
  socket.once('close', () => {
    queue.length = 0
    queued = 0
    for (const { failed } of waiting.splice(0)) failed(new Error('the connection was closed'))
  })
  const received = { bytes: 0, heard }
  return {
    incoming: incomingOf({ socket, pieces }, maxFrame, memory, received),
    memory,
    over,
    get receivedBytes() {
      return received.bytes
    },
    get queuedBytes() {
      return queued
    },
    send(frame, headroom = 0) {
      if (!socket.writable || ending) return Promise.reject(new Error('the connection was closed'))
      const bytes = withLength(frame, headroom)
      queue.push({ bytes, borrowed: headroom > 0 })
      queued += bytes.byteLength
      if (!writing) writeNext()
      if (queued <= MAX_QUEUED_BYTES) return Promise.resolve()
      return new Promise((sent, failed) => waiting.push({ sent, failed }))
    },
    end() {
      ending = true
      if (!writing) socket.end()
      return over
    },
    abort: reason => void socket.destroy(reason),
  }
}

/** The maximum size of a varint length prefix, in bytes. Each byte holds seven bits of the length. */
const LONGEST_LENGTH = 4

/** Prefixes a frame with its length, in place if there is enough headroom. */
export function withLength(frame: Uint8Array, headroom: number): Uint8Array {
  const size =
    frame.byteLength < 0x80 ? 1 : frame.byteLength < 0x4000 ? 2 : frame.byteLength < 0x20_0000 ? 3 : LONGEST_LENGTH
  const inPlace = headroom >= size
  const bytes = inPlace
    ? Buffer.from(frame.buffer, frame.byteOffset - size, size + frame.byteLength)
    : Buffer.allocUnsafe(size + frame.byteLength)
  for (let at = 0, left = frame.byteLength; at < size; at++, left >>>= 7)
    bytes[at] = at === size - 1 ? left : (left & 0x7f) | 0x80
  if (!inPlace) bytes.set(frame, size)
  return bytes
}

/** Yields incoming frames, buffering at most READ_AHEAD_BYTES. */
function incomingOf(
  { socket, pieces }: TlsEndpoint,
  maxFrame: number,
  memory: FrameMemory,
  received: { bytes: number; readonly heard: () => void },
): Frames['incoming'] {
  const queue: Uint8Array[] = []
  let queued = 0
  let over = false
  let failure: unknown
  let wake = (): void => {}
  const reader = createFrameReader(maxFrame, memory, frame => {
    queue.push(frame)
    queued += frame.byteLength + FRAME_OVERHEAD_BYTES
    wake()
  })
  const end = (reason?: unknown): void => {
    if (over) return
    over = true
    failure = reason
    wake()
  }
  pieces.to(piece => {
    if (over) return false
    received.bytes += piece.byteLength
    try {
      reader.take(piece)
    } catch (error) {
      end(error)
      return false
    }
    return queued < READ_AHEAD_BYTES
  }, received.heard)
  socket.once('end', () =>
    end(reader.inTheMiddle ? new Error('the connection ended in the middle of a frame') : undefined),
  )
  socket.once('close', () => end(new Error('the connection was closed')))

  return (async function* () {
    for (let taken = 1; ; taken++) {
      while (queue.length === 0) {
        if (over && failure !== undefined) throw failure
        if (over) return
        await new Promise<void>(resolve => {
          wake = resolve
        })
      }
      const frame = queue.shift()!
      const full = queued >= READ_AHEAD_BYTES
      queued -= frame.byteLength + FRAME_OVERHEAD_BYTES
      if (full && queued < READ_AHEAD_BYTES && !over) pieces.resume()
      yield frame
      // Yield regularly, so that many small buffered frames cannot block the event loop.
      if (taken % FRAMES_PER_TURN === 0) await nextTurn()
    }
  })()
}

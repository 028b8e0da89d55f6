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
import type { Endpoint } from '../address.ts'
import { FRAMES_A_TURN, type Frames } from '../frames.ts'
import type { FrameMemory } from '../network.ts'
import { createFrameReader } from './frame-reader.ts'
import type { Offer } from './offer.ts'
import { type Pieces, piecesFor, piecesOf } from './pieces.ts'

/**
 * TLS 1.3 with a pre-shared key and ephemeral Diffie-Hellman (RFC 8446, section 2.2): both ends prove that they know the secret, and who
 * learns it later reads nothing. No certificate: the secret is one that the two told each other over an admitted connection, so it binds
 * both peer ids. Keys that are given by callback go with SHA-256 alone.
 */
const SUITES = {
  minVersion: 'TLSv1.3',
  maxVersion: 'TLSv1.3',
  ciphers: 'TLS_AES_128_GCM_SHA256:TLS_CHACHA20_POLY1305_SHA256',
  // As in noise. Left to itself Node.js 20 may take P-384, for which OpenSSL has no fast code: a tenth of all that a swarm does as it begins.
  ecdhCurve: 'X25519:P-256:P-384',
  // No authority is trusted. Left out, Node.js would parse those that it comes with.
  ca: [] as string[],
} as const

/** Milliseconds. */
export const HANDSHAKE_TIMEOUT = 5_000
/** Bytes that are read before somebody takes them: more than a run of chunks, or each would stop the socket and start it again. */
const READ_AHEAD = 768 * 1024
/** What a frame takes in memory beside its bytes. */
const A_FRAME = 128
/** Bytes that may wait for the socket before `send` waits as well. */
const QUEUE = 256 * 1024

/** One end of a TLS connection. */
export interface End {
  readonly socket: TLSSocket
  readonly pieces: Pieces
}

/** Takes connections that are given to it by `emit('connection', socket)`; it listens nowhere. `secretOf` is asked with what the other side names; without a secret the handshake fails. */
export function bulkServer(
  secretOf: (socket: TLSSocket, name: string) => Uint8Array | undefined,
  on: (end: End) => void,
): Server {
  const server = createServer({
    ...SUITES,
    handshakeTimeout: HANDSHAKE_TIMEOUT,
    // The declared type has no way to refuse; Node.js documents null for it.
    pskCallback: (socket, name) => (secretOf(socket, name) ?? null) as unknown as Uint8Array,
  })
  server.on('secureConnection', socket => on({ socket, pieces: piecesOf(socket) }))
  // Why is the other side's affair. Node.js closes the socket of a handshake that fails, and not of one that takes too long.
  server.on('tlsClientError', (_error, socket) => void socket.destroy())
  return server
}

/** Nothing of any one connection is in it, and making it costs as much as a handshake. */
let secureContext: SecureContext | undefined

/** Connects and proves to know the secret. Rejects when nobody answers, or one who does not know it. */
export async function bulkConnect({ host, port }: Endpoint, offer: Offer, signal: AbortSignal): Promise<End> {
  secureContext ??= createSecureContext(SUITES)
  const { onread, of } = piecesFor()
  // Node.js takes `onread` as for any socket (net.md, "new net.Socket"); its declared type lacks it.
  const options: ConnectionOptions & { readonly onread: OnReadOpts } = {
    secureContext,
    host,
    port,
    onread,
    pskCallback: () => ({ psk: offer.secret, identity: offer.name }),
    // Called for every kind of handshake. Whoever shows a certificate, be it of an authority that this host trusts, has not used the secret.
    checkServerIdentity: (_host, certificate) =>
      certificate?.raw === undefined ? undefined : new Error('a certificate in place of the agreed secret'),
  }
  const socket = connect(options)
  const abort = (): void => void socket.destroy(new Error('was not waited for'))
  signal.addEventListener('abort', abort, { once: true })
  try {
    if (signal.aborted) abort()
    await once(socket, 'secureConnect')
    if (socket.getPeerCertificate()?.raw !== undefined) throw new Error('a certificate in place of the agreed secret')
    return { socket, pieces: of(socket) }
  } catch (error) {
    socket.destroy()
    throw error
  } finally {
    signal.removeEventListener('abort', abort)
  }
}

/** A TLS connection as length-prefixed frames, in this memory. `heard` is called in each turn of the loop in which bytes arrive. */
export function socketFrames(
  { socket, pieces }: End,
  maxFrame: number,
  memory: FrameMemory,
  heard: () => void,
): Frames {
  socket.setNoDelay(true)
  socket.on('error', () => undefined) // shows as the end of what comes in, and of `send`
  const over = new Promise<void>(resolve => {
    socket.once('finish', resolve)
    socket.once('close', () => resolve())
  })
  const waiting: { sent: () => void; failed: (reason: Error) => void }[] = []
  const queue: { readonly bytes: Uint8Array; readonly borrowed: boolean }[] = []
  let queued = 0
  let writing = false
  let ending = false
  /** One after the other, each in one piece: what Node.js is given while it writes it copies together into memory that is new each time. */
  const writeNext = (): void => {
    const next = queue.shift()
    writing = next !== undefined
    if (next !== undefined) socket.write(next.bytes, error => written(next, error))
    else if (ending) socket.end()
  }
  const written = ({ bytes, borrowed }: (typeof queue)[number], error: Error | null | undefined): void => {
    queued -= bytes.byteLength
    if (borrowed) memory.giveBack(bytes)
    if (error) return // it shows as the end of the connection
    writeNext()
    if (queued <= QUEUE) for (const { sent } of waiting.splice(0)) sent()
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
      if (queued <= QUEUE) return Promise.resolve()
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

/** The longest length of a frame: four times seven bits. */
const LONGEST_LENGTH = 4

/** A frame behind its length, in its own memory where there is room. */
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

/** The frames that come in. Those that nobody has taken yet are read no further than READ_AHEAD. */
function incomingOf(
  { socket, pieces }: End,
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
    queued += frame.byteLength + A_FRAME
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
    return queued < READ_AHEAD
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
      const full = queued >= READ_AHEAD
      queued -= frame.byteLength + A_FRAME
      if (full && queued < READ_AHEAD && !over) pieces.resume()
      yield frame
      // What has arrived is read without a turn of the loop in between: a mebibyte of the smallest frames would hold it.
      if (taken % FRAMES_A_TURN === 0) await nextTurn()
    }
  })()
}

import type { Socket } from 'node:net'
import { noise } from '@chainsafe/libp2p-noise'
import type { ConnectionEncrypter, MultiaddrConnection } from '@libp2p/interface'
import { BEAT, type BeatShortcut, beatShortcut, isBeat } from '../links/heartbeat.ts'
import { noiseCrypto } from './noise-crypto.ts'
import {
  type Duplex,
  interceptEncryption,
  type Piece,
  readIntoSharedBuffer,
  type SessionKeys,
  socketOf,
} from './patches/index.ts'

/**
 * The maximum size of a Noise message: ciphertext and tag, after a two-byte length prefix (Noise specification, section
 * 3).
 */
const MAX_MESSAGE = 65_535
const TAG = 16
/** The number of unread bytes at which the socket is paused. */
const MAX_UNREAD_BYTES = 256 * 1024

const wires = new WeakMap<object, Wire>()

/**
 * A connection protector that exposes the raw socket so that Noise can take it over. This bypasses libp2p's wrappers,
 * each of which adds queues and promises to every read and write.
 */
export const rawSocketProtector = () => ({
  async protect(connection: MultiaddrConnection): Promise<MultiaddrConnection> {
    const socket = socketOf(connection)
    if (socket !== undefined) {
      const wire = createWire(socket)
      wires.set(connection, wire)
      Object.assign(connection, { source: wire.source, sink: wire.sink })
    }
    return connection
  },
})

/** Creates a Noise encrypter that reads and writes the socket directly after the handshake. */
export function directNoise(): (components: Parameters<ReturnType<typeof noise>>[0]) => ConnectionEncrypter {
  const create = noise({ crypto: noiseCrypto })
  return components =>
    interceptEncryption(create(components), (connection, keys) =>
      // A relayed connection has no socket, and is left to the library.
      wires
        .get(connection)
        ?.takeOver(connection)
        .then(wire => {
          const { source, listen } = decrypting(wire, keys)
          const { sink, send } = encrypting(wire, keys)
          beatShortcut.set(connection, { listen, send })
          return { source, sink }
        }),
    )
}

/** A pull-based wrapper around a socket. */
interface Wire extends Duplex {
  /**
   * Returns the next bytes, or undefined after the peer has closed. Throws if the socket failed. Bytes that arrive
   * during the wait are first offered to `consume`, which returns true if it has handled them and `read` should keep
   * waiting. `consume` must not retain the bytes.
   */
  read(consume?: (bytes: Uint8Array) => boolean): Promise<Uint8Array | undefined>
  /** Resolves when more may be written. */
  write(bytes: Uint8Array): Promise<void> | undefined
  /** Whether the socket is open and has nothing left to write. */
  isDrained(): boolean
  /** Writes immediately, without batching with later writes. Call only while `isDrained()` is true. */
  writeNow(bytes: Uint8Array): void
  end(): void
  /**
   * Takes over the socket after the handshake. Flushes pending writes, and keeps any bytes that the handshake read
   * ahead.
   */
  takeOver(connection: Duplex): Promise<Wire>
}

function createWire(socket: Socket): Wire {
  const waiting: Uint8Array[] = []
  let waitingBytes = 0
  let taken = false
  let over = false
  let broken: Error | undefined
  let consumer: ((bytes: Uint8Array) => boolean) | undefined
  let wakeReader = (): void => {}
  let wakeWriter = (): void => {}
  let written = (): void => {}
  const allWritten = new Promise<void>(resolve => {
    written = resolve
  })

  const isConsumed = (bytes: Uint8Array): boolean => waiting.length === 0 && consumer?.(bytes) === true
  const enqueue = (bytes: Uint8Array): void => {
    waiting.push(bytes)
    waitingBytes += bytes.byteLength
    if (waitingBytes > MAX_UNREAD_BYTES) socket.pause()
    wakeReader()
  }
  socket.on('data', (bytes: Uint8Array) => isConsumed(bytes) || enqueue(bytes))
  const finish = (error?: Error): void => {
    if (!over) broken = error
    over = true
    wakeReader()
    wakeWriter()
  }
  socket.on('end', () => finish())
  socket.on('error', finish)
  socket.on('close', () => finish(new Error('the connection was closed unexpectedly')))
  socket.on('drain', () => wakeWriter())
  socket.resume()
  const uncork = (): void => socket.uncork()

  const wire: Wire = {
    async read(consume) {
      consumer = consume
      while (waiting.length === 0 && !over)
        await new Promise<void>(resolve => {
          wakeReader = resolve
        })
      consumer = undefined
      const bytes = waiting.shift()
      if (bytes === undefined) {
        if (broken !== undefined) throw broken
        return undefined
      }
      waitingBytes -= bytes.byteLength
      if (waitingBytes <= MAX_UNREAD_BYTES && socket.isPaused()) socket.resume()
      return bytes
    },
    write(bytes) {
      if (socket.destroyed || !socket.writable) throw broken ?? new Error('the connection is closed')
      // Cork until the next tick, so that frames written together share one system call and one packet.
      if (socket.writableCorked === 0) {
        socket.cork()
        process.nextTick(uncork)
      }
      if (socket.write(bytes)) return undefined
      return new Promise(resolve => {
        wakeWriter = resolve
      })
    },
    isDrained: () => socket.writable && socket.writableLength === 0,
    writeNow: bytes => void socket.write(bytes),
    end: () => void socket.end(),
    source: {
      async *[Symbol.asyncIterator]() {
        while (!taken) {
          const bytes = await wire.read()
          if (bytes === undefined) return
          yield bytes
        }
      },
    },
    async sink(source) {
      for await (const piece of source) await wire.write(piece.subarray())
      if (taken) written()
      else wire.end()
    },
    async takeOver(connection) {
      taken = true
      await Promise.all([connection.sink(nothing()), allWritten])
      const early: Uint8Array[] = []
      for await (const piece of connection.source) early.push(piece.subarray())
      waiting.unshift(...early)
      for (const { byteLength } of early) waitingBytes += byteLength
      readIntoSharedBuffer(socket, bytes => isConsumed(bytes) || enqueue(copyOf(bytes)))
      return wire
    },
  }
  return wire
}

/** Copies bytes outside Node.js's buffer pool, where a retained message would keep a whole slab alive. */
function copyOf(bytes: Uint8Array): Buffer {
  const copy = Buffer.allocUnsafeSlow(bytes.byteLength)
  copy.set(bytes)
  return copy
}

async function* nothing(): AsyncGenerator<never> {}

function decrypting(wire: Wire, { decrypt }: SessionKeys): Pick<Duplex, 'source'> & Pick<BeatShortcut, 'listen'> {
  let onBeat: (() => void) | undefined
  /**
   * A message that was decrypted as a possible heartbeat but turned out to be data. It is kept for the normal read
   * path, since a message cannot be decrypted twice.
   */
  let opened: Piece | undefined

  const consumeBeat = (bytes: Uint8Array): boolean => {
    const length = BEAT.byteLength + TAG
    if (onBeat === undefined || bytes.byteLength !== 2 + length || bytes[0] !== 0 || bytes[1] !== length) return false
    try {
      opened = decrypt(bytes.subarray(2), new Uint8Array(BEAT.byteLength))
    } catch {
      // Leave the error to the normal read path, which fails on the same message and closes the connection.
      return false
    }
    if (!isBeat(opened)) return false
    opened = undefined
    onBeat()
    return true
  }
  return {
    listen(listener) {
      onBeat = listener
    },
    source: {
      async *[Symbol.asyncIterator]() {
        let held: Uint8Array = new Uint8Array()
        for (;;) {
          const bytes = await wire.read(held.byteLength === 0 ? consumeBeat : undefined)
          if (bytes === undefined) return
          held = held.byteLength === 0 ? bytes : Buffer.concat([held, bytes])
          let at = 0
          while (held.byteLength - at >= 2) {
            const length = held[at]! * 256 + held[at + 1]!
            if (held.byteLength - at - 2 < length) break
            const message = held.subarray(at + 2, at + 2 + length)
            at += 2 + length
            if (length < TAG)
              throw new Error('cannot decrypt a message from the peer: it is shorter than its authentication tag')
            const plain = opened ?? decrypt(message, message.subarray(0, length - TAG))
            opened = undefined
            yield plain
          }
          held = held.subarray(at)
        }
      },
    },
  }
}

/** Write boundaries are preserved up to the size of one Noise message. */
function encrypting(wire: Wire, { encrypt }: SessionKeys): Pick<Duplex, 'sink'> & Pick<BeatShortcut, 'send'> {
  /** True while a muxer frame is partly written, when no heartbeat may be inserted. */
  let isInsidePiece = false

  const seal = (plain: Uint8Array): Buffer => {
    const sealed = encrypt(plain)
    const message = sealed instanceof Uint8Array ? sealed : sealed.subarray()
    const bytes = Buffer.allocUnsafe(2 + message.byteLength)
    bytes.writeUInt16BE(message.byteLength)
    bytes.set(message, 2)
    return bytes
  }
  return {
    send() {
      if (isInsidePiece || !wire.isDrained()) return false
      wire.writeNow(seal(BEAT))
      return true
    },
    async sink(source) {
      for await (const piece of source) {
        const plain = piece.subarray()
        isInsidePiece = true
        for (let at = 0; at < plain.byteLength; at += MAX_MESSAGE - TAG)
          await wire.write(seal(plain.subarray(at, at + MAX_MESSAGE - TAG)))
        isInsidePiece = false
      }
      wire.end()
    },
  }
}

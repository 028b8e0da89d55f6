import type { Socket } from 'node:net'
import type { Transport } from '@libp2p/interface'
import { LIMITS } from '../../../protocol/index.ts'
import { detachServer } from '../libp2p/patches/index.ts'

/**
 * The first byte of a TLS connection: a handshake record (RFC 8446, section 5.1). A libp2p connection starts with 0x13,
 * the length of its `/multistream/1.0.0` line.
 */
const TLS_HANDSHAKE = 0x16
/** Time allowed for a new connection to send its first byte. */
const FIRST_BYTE_TIMEOUT_MS = 5_000

/**
 * Shares the transport's port, so that firewalls need only one rule: TLS handshakes go to `onTls` and everything else
 * to libp2p.
 */
export function sharedPort(transport: Transport, onTls: (socket: Socket) => void): Transport {
  const createListener = transport.createListener.bind(transport)
  transport.createListener = options => {
    const listener = createListener(options)
    const { server, toLibp2p } = detachServer(listener)
    const silent = new Set<Socket>()
    server.on('connection', socket => {
      silent.add(socket)
      if (silent.size > LIMITS.arriving) silent.values().next().value!.destroy()
      byFirstByte(socket, byte => {
        silent.delete(socket)
        // A libp2p listener that is closing throws if given a new socket, and nothing here would catch the error.
        if (byte === undefined || !server.listening) socket.destroy()
        else if (byte === TLS_HANDSHAKE) onTls(socket)
        else toLibp2p(socket)
      })
    })
    const close = listener.close.bind(listener)
    listener.close = () => {
      const closed = close()
      for (const socket of silent) socket.destroy()
      return closed
    }
    return listener
  }
  return transport
}

/** Peeks at a socket's first byte and calls `then` once, with undefined if none arrives. */
function byFirstByte(socket: Socket, then: (byte: number | undefined) => void): void {
  const timer = setTimeout(() => conclude(undefined), FIRST_BYTE_TIMEOUT_MS)
  const conclude = (byte: number | undefined): void => {
    clearTimeout(timer)
    socket.off('readable', onReadable)
    socket.off('close', gone)
    socket.off('error', gone)
    then(byte)
  }
  const gone = (): void => conclude(undefined)
  const onReadable = (): void => {
    const first: Buffer | null = socket.read(1)
    if (first === null) {
      // `readable` also fires when a connection ends without data.
      if (socket.readableEnded) gone()
      return
    }
    socket.unshift(first)
    conclude(first[0])
  }
  socket.on('readable', onReadable)
  socket.on('close', gone)
  socket.on('error', gone)
}

// Node.js allocates 64 KiB for each read, which the daemon's malloc settings turn into two system calls and a page
// fault. The `onread` option of `net.connect` avoids that, but is not offered for accepted sockets.
import type { Socket } from 'node:net'

/** The size of the shared read buffer, equal to Node.js's own read size. */
const BUFFER_BYTES = 64 * 1024

interface SocketInternals {
  readonly _handle?: { useUserBuffer?(buffer: Buffer): void } | null
}

let shared: Buffer | undefined

/**
 * Makes a socket read into a buffer shared by all sockets, and call `onBytes` instead of emitting `data`. The bytes are
 * valid only during the call. Returns false and changes nothing if the socket has unread data, or if its internals are
 * not the expected ones.
 */
export function readIntoSharedBuffer(socket: Socket, onBytes: (bytes: Buffer) => void): boolean {
  const symbols = Object.getOwnPropertySymbols(socket)
  const [buffer, callback] = ['kBuffer', 'kBufferCb'].map(name => symbols.find(each => each.description === name))
  const { _handle: handle } = socket as SocketInternals
  if (buffer === undefined || callback === undefined || handle?.useUserBuffer === undefined) return false
  if (socket.readableLength > 0) return false
  shared ??= Buffer.allocUnsafeSlow(BUFFER_BYTES)
  Object.assign(socket, {
    [buffer]: shared,
    [callback]: (length: number, bytes: Buffer): void => onBytes(bytes.subarray(0, length)),
  })
  handle.useUserBuffer(shared)
  return true
}

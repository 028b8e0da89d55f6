// @libp2p/tcp hides its servers and sockets, and takes neither as an option. Without them, bulk channels would need a
// second port, and every read and write would pass through libp2p's queues.
import { type Server, Socket } from 'node:net'
import type { Listener, MultiaddrConnection } from '@libp2p/interface'

/** Takes a listener's server from it. The listener then gets only the sockets that are passed to `toLibp2p`. */
export function detachServer(listener: Listener): { server: Server; toLibp2p(socket: Socket): void } {
  const { server } = listener as Listener & { readonly server: Server }
  const [toLibp2p] = server.listeners('connection') as [(socket: Socket) => void]
  server.removeAllListeners('connection')
  return { server, toLibp2p }
}

/** The socket of a new connection. Undefined if the connection is relayed, or if its `source` has been wrapped. */
export const socketOf = ({ source }: MultiaddrConnection): Socket | undefined =>
  source instanceof Socket ? source : undefined

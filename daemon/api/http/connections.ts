import type { IncomingMessage, ServerResponse } from 'node:http'
import type { Server, Socket } from 'node:net'

/**
 * Limits an HTTP server to `limit` connections by closing an old one for each new one, so that a client that leaks
 * connections cannot lock out the others. It evicts the oldest idle connection, or else the oldest with only GET
 * requests (such as a stream), or else the oldest of all. `sparesBusy` protects connections with a request in progress;
 * set it where unauthenticated clients can connect.
 */
export function evictBeyond(server: Server, limit: number, { sparesBusy }: { readonly sparesBusy: boolean }): void {
  /** Maps each open connection, oldest first, to its requests in progress. */
  const open = new Map<Socket, Set<IncomingMessage>>()
  // Match sockets by peer address, because over TLS `request.socket` is a wrapper of the accepted socket.
  const peerOf = (socket: Socket): string => `${socket.remoteAddress} ${socket.remotePort}`
  const requestsOf = (socket: Socket): Set<IncomingMessage> | undefined =>
    open.get(socket) ?? [...open].find(([each]) => peerOf(each) === peerOf(socket))?.[1]

  function victimFor(newcomer: Socket): Socket {
    const all = [...open]
    const idle = all.find(([, requests]) => requests.size === 0)
    if (idle !== undefined || sparesBusy) return idle?.[0] ?? newcomer
    return (all.find(([, requests]) => [...requests].every(({ method }) => method === 'GET')) ?? all[0]!)[0]
  }

  server.on('connection', (socket: Socket) => {
    const victim = open.size < limit ? undefined : victimFor(socket)
    open.set(socket, new Set())
    socket.once('close', () => open.delete(socket))
    if (victim === undefined) return
    open.delete(victim)
    victim.destroy()
  })
  server.on('connect', (request: IncomingMessage) => requestsOf(request.socket)?.add(request))
  server.on('request', (request: IncomingMessage, response: ServerResponse) => {
    const requests = requestsOf(request.socket)?.add(request)
    response.once('close', () => requests?.delete(request))
  })
}

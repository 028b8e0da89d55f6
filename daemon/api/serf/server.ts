import { once, setMaxListeners } from 'node:events'
import { type AddressInfo, createServer } from 'node:net'
import type { Logger } from 'pino'
import { connectionLimit } from '../../base/descriptors.ts'
import { listenError } from '../http/listen.ts'
import type { SerfBackend } from './backend.ts'
import { SERF_LIMITS } from './limits.ts'
import { serve } from './session.ts'

export interface SerfRpc {
  /** `HOST:PORT`, with the bound port. */
  readonly address: string
  /** Stops listening. Closes each connection once the client has read the pending output, or after a timeout. */
  close(): Promise<void>
}

export interface SerfRpcInit {
  readonly host: string
  readonly port: number
  /** The token that clients must present, if any. */
  readonly token: string | undefined
  readonly backend: SerfBackend
  readonly log: Logger
}

/** Serves Serf's RPC protocol, version 1. Throws `unavailable` if it cannot listen on `host` and `port`. */
export async function createSerfRpc({ host, port, token, backend, log }: SerfRpcInit): Promise<SerfRpc> {
  const clients = new Set<Promise<void>>()
  const stopping = new AbortController()
  setMaxListeners(SERF_LIMITS.clients, stopping.signal)
  const server = createServer({ noDelay: true, keepAlive: true, keepAliveInitialDelay: 60_000 }, socket => {
    // Socket errors are handled in the session's read loop.
    socket.on('error', () => undefined)
    const served = serve({ socket, backend, token, log, stopping: stopping.signal }).finally(() =>
      clients.delete(served),
    )
    clients.add(served)
  })
  server.maxConnections = connectionLimit(SERF_LIMITS.clients)
  server.on('drop', () =>
    log.debug(`rejected a Serf client: the limit of ${server.maxConnections} connections is reached`),
  )
  await once(server.listen({ host, port }), 'listening').catch(error => {
    throw listenError('Serf clients', `${host}:${port}`, '--serf-rpc', error)
  })
  server.on('error', error => log.error({ err: error }, 'Serf RPC server failed'))
  const bound = server.address() as AddressInfo
  return {
    address: `${bound.family === 'IPv6' ? `[${bound.address}]` : bound.address}:${bound.port}`,
    async close() {
      server.close()
      stopping.abort()
      await Promise.all(clients)
    },
  }
}

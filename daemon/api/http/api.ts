import { createServer, type IncomingMessage, type Server, type ServerResponse } from 'node:http'
import type { Server as TlsServer } from 'node:https'
import type { Socket } from 'node:net'
import { FleetError, PROBLEM_TYPE, type PublicKey, toFleetError, toProblem } from '../../../protocol/index.ts'
import { connectionLimit, hasFreeDescriptors } from '../../base/descriptors.ts'
import { loadHttps } from '../../base/lazy-tls.ts'
import { yieldIfBusy } from '../../base/round-budget.ts'
import { nextTurn } from '../../base/turns.ts'
import type { Access } from './access.ts'
import type { App, AppInit, Caller } from './app.ts'
import { evictBeyond } from './connections.ts'
import { deployerOf, offersKey } from './deployer.ts'
import type { ResponseFilter } from './filter.ts'
import { assertNotFromAPage, certified } from './guard.ts'
import { isUnix, listen } from './listen.ts'
import { createTokenCheck } from './token.ts'
import { type OpenTunnel, serveTunnel } from './tunnel.ts'

/**
 * The maximum number of connections. Only an operator and a few programs use the API, so reaching this limit indicates
 * a connection leak.
 */
const MAX_CONNECTIONS = 256

const DESCRIPTORS_TO_LOAD = 16

const TIMEOUTS = { requestTimeout: 30_000, headersTimeout: 10_000, keepAliveTimeout: 5_000 }
/** The time limit for a TLS handshake, which transfers only a few kilobytes each way. */
const HANDSHAKE_TIMEOUT_MS = 10_000

export interface Api {
  /**
   * Listens on `unix:PATH` or `HOST:PORT`. Call this once per address. Returns the bound address, which has the form
   * `https://HOST:PORT` for a TLS listener.
   */
  listen(address: string): Promise<string>
  /** Handles a request that another server has received and authorized. `filter` restricts what the caller sees. */
  answer(request: IncomingMessage, response: ServerResponse, filter?: ResponseFilter): void
  /** The bound addresses. */
  addresses(): readonly string[]
  /** Reloads the TLS certificate and uses it for new connections. Never rejects. */
  renew(): Promise<void>
  /** Ends all streams, closes all connections and stops listening. */
  close(): Promise<void>
}

export interface ApiInit extends AppInit {
  /** The TLS certificate and token for TCP addresses. If unset, only loopback is allowed, without authentication. */
  readonly access?: Access | undefined
  readonly openTunnel?: OpenTunnel
}

async function loadApp(init: ApiInit): Promise<App> {
  // Building the route schemas is slow, so import them in a separate turn of the event loop.
  await import('../../../protocol/api/routes.ts')
  await nextTurn()
  const { createApp } = await import('./app.ts')
  return createApp(init)
}

/** Creates the API server. It does not listen until `listen` is called. */
export function createApi(init: ApiInit): Api {
  const { log, access } = init
  let app: Promise<App> | undefined
  /** Handles a request. The routes are loaded on first use, because most daemons get no request for hours. */
  const answer = (request: IncomingMessage, response: ServerResponse, caller: Caller): void => {
    // Do not import the routes while few file descriptors are free, because Node.js never retries a failed import.
    if (app === undefined && !hasFreeDescriptors(DESCRIPTORS_TO_LOAD))
      return refuse(response, new FleetError('unavailable', 'fleetd is out of file descriptors; try again'))
    app ??= loadApp(init)
    app.then(
      async loaded => {
        await yieldIfBusy()
        // Skip a client that has already disconnected: its handler would miss the close event and stream forever.
        if (!request.socket.destroyed) loaded.answer(request, response, caller)
      },
      error => {
        log.error({ err: error }, 'failed to load the API routes')
        refuse(response, error)
      },
    )
  }

  const servers = new Map<Server | TlsServer, string>()
  // Track sockets to destroy them on close. Node.js closes only HTTP connections, not stalled TLS handshakes.
  const connections = new Set<Socket>()
  // All TCP addresses share one token check, so an attacker gets no extra guesses by using several addresses.
  const tcp = access === undefined ? PLAIN : guarded(access, init)
  return {
    async listen(address) {
      const { create, admit, scheme } = isUnix(address) ? SOCKET : tcp
      const server = create()
      evictBeyond(server, connectionLimit(MAX_CONNECTIONS), { sparesBusy: scheme !== '' })
      server.on('connection', (socket: Socket) => {
        connections.add(socket)
        socket.once('close', () => connections.delete(socket))
      })
      server.on('request', (request: IncomingMessage, response: ServerResponse) => {
        try {
          answer(request, response, { deployer: admit(request) })
        } catch (error) {
          refuse(response, error)
        }
      })
      server.on('connect', (request: IncomingMessage, socket: Socket) =>
        serveTunnel(request, socket, admit, init.openTunnel),
      )
      const bound = scheme + (await listen(server, address, { guarded: tcp !== PLAIN }))
      server.on('error', error => log.error({ err: error }, `API server on ${bound} failed`))
      servers.set(server, bound)
      return bound
    },
    answer: (request, response, filter) => answer(request, response, { filter }),
    async renew() {
      if (access === undefined) return
      try {
        if (!(await access.renew())) return
        for (const server of servers.keys()) if ('setSecureContext' in server) server.setSecureContext(secured(access))
        log.info({ fingerprint: access.identity.fingerprint }, 'reloaded the API certificate')
      } catch (error) {
        log.error(
          { err: error },
          `failed to reload the API certificate; keeping the old one: ${toFleetError(error).message}`,
        )
      }
    },
    addresses: () => [...servers.values()],
    async close() {
      const closing = [...servers.keys()].map(server => new Promise<void>(done => void server.close(() => done())))
      for (const socket of connections) socket.destroy()
      servers.clear()
      await Promise.all(closing)
      await app?.then(loaded => loaded.close())
    },
  }
}

/** How a listener is created and how it authenticates requests. */
interface ListenerKind {
  create(): Server | TlsServer
  /** Authenticates a request, or throws. Returns the caller's key if it is a deployer key, which has limited access. */
  admit(request: IncomingMessage): PublicKey | undefined
  /** The prefix of the reported address. */
  readonly scheme: '' | 'https://'
}

/** A Unix socket listener. It needs no authentication, because file permissions control access. */
const SOCKET: ListenerKind = { create: () => createServer(TIMEOUTS), admit: () => undefined, scheme: '' }
/** Loopback TCP, without authentication. */
const PLAIN: ListenerKind = { ...SOCKET, admit: request => void assertNotFromAPage(request) }

const secured = ({ identity: { key, cert } }: Access) => ({ key, cert, minVersion: 'TLSv1.3' as const })

function guarded(access: Access, { log, deployers }: ApiInit): ListenerKind {
  const check = createTokenCheck(access, log)
  const hostRule = certified(host => access.identity.names(host))
  return {
    create: () => loadHttps().createServer({ ...TIMEOUTS, ...secured(access), handshakeTimeout: HANDSHAKE_TIMEOUT_MS }),
    admit(request) {
      assertNotFromAPage(request, hostRule)
      // A port that was opened for metrics alone stays closed to deployers.
      if (offersKey(request) && access.token !== undefined) return deployerOf(request, deployers)
      check(request)
      return undefined
    },
    scheme: 'https://',
  }
}

function refuse(response: ServerResponse, thrown: unknown): void {
  const error = toFleetError(thrown)
  const problem = toProblem(error)
  response
    .writeHead(problem.status, { 'content-type': PROBLEM_TYPE, connection: 'close', ...headersOf(error) })
    .end(JSON.stringify(problem))
}

/** The headers that RFC 9110 (11.6.1, 10.2.3) asks for with these errors. */
function headersOf({ code, detail }: FleetError): Record<string, string> {
  if (code === 'unauthenticated') return { 'www-authenticate': 'Bearer realm="fleetd"' }
  return code === 'too-many' ? { 'retry-after': String(detail.retryAfter) } : {}
}

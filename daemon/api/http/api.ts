import { createServer, type IncomingMessage, type Server, type ServerResponse } from 'node:http'
import { createServer as createTlsServer, type Server as TlsServer } from 'node:https'
import type { Socket } from 'node:net'
import type { Logger } from 'pino'
import type { Registry } from 'prom-client'
import { type FleetError, PROBLEM_TYPE, type PublicKey, toFleetError, toProblem } from '../../../protocol/index.ts'
import type { Access } from './access.ts'
import type { App } from './app.ts'
import { type Deployers, deployerOf, offersKey } from './deployer.ts'
import { assertNotFromAPage, certified } from './guard.ts'
import { isUnix, listen } from './listen.ts'
import type { FleetService } from './service.ts'
import { createTokenCheck } from './token.ts'

/** One person and a few programs; more connections than that are a mistake. */
const MAX_CONNECTIONS = 256

const TIMEOUTS = { requestTimeout: 30_000, headersTimeout: 10_000, keepAliveTimeout: 5_000 }
/** Each side sends a few kilobytes. Milliseconds. */
const HANDSHAKE_TIMEOUT = 10_000

export interface Api {
  /**
   * Starts serving on `unix:PATH` or `HOST:PORT`; may be called several times. Gives the address with the port that was picked, as
   * `https://HOST:PORT` where it is served over TLS.
   */
  listen(address: string): Promise<string>
  /** Answers a request that came in elsewhere, and that whoever passes it on has let through. */
  answer(request: IncomingMessage, response: ServerResponse): void
  /** Where it serves now. */
  addresses(): readonly string[]
  /** Reads the certificate again, which may have been renewed, and shows it to whoever connects from now on. Never rejects. */
  renew(): Promise<void>
  /** Ends every stream, cuts every connection and stops listening. */
  close(): Promise<void>
}

export interface ApiInit {
  readonly service: FleetService
  readonly log: Logger
  /** What `/metrics` shows. */
  readonly metrics?: Registry
  /** With it every TCP address is served over TLS, to who shows the token. Without it they are on loopback, and ask for nothing. */
  readonly access?: Access | undefined
  /** With it, a client over TLS may prove a deployer key instead of showing the token. */
  readonly deployers?: Deployers
}

/** The local API, not listening yet. */
export function createApi(init: ApiInit): Api {
  const { log, access } = init
  let app: Promise<App> | undefined
  /** Most daemons are asked nothing for hours, and do without the routes until they are. */
  const answer = (request: IncomingMessage, response: ServerResponse, deployer?: PublicKey): void => {
    app ??= import('./app.ts').then(({ createApp }) => createApp(init))
    app.then(
      loaded => loaded.answer(request, response, deployer),
      error => {
        log.error({ err: error }, 'the API could not be loaded')
        refuse(response, error)
      },
    )
  }

  const servers = new Map<Server | TlsServer, string>()
  // Node.js closes only those that have got as far as HTTP, and waits for handshakes that nobody goes on with.
  const connections = new Set<Socket>()
  // One for all addresses: who guesses at several has no more tries.
  const tcp = access === undefined ? PLAIN : guarded(access, init)
  return {
    async listen(address) {
      const { create, admit, scheme } = isUnix(address) ? SOCKET : tcp
      const server = create()
      server.maxConnections = MAX_CONNECTIONS
      server.on('connection', (socket: Socket) => {
        connections.add(socket)
        socket.once('close', () => connections.delete(socket))
      })
      server.on('request', (request: IncomingMessage, response: ServerResponse) => {
        try {
          answer(request, response, admit(request))
        } catch (error) {
          refuse(response, error)
        }
      })
      const bound = scheme + (await listen(server, address, { guarded: tcp !== PLAIN }))
      server.on('error', error => log.error({ err: error }, `the API on ${bound} failed`))
      servers.set(server, bound)
      return bound
    },
    answer,
    async renew() {
      if (access === undefined) return
      try {
        if (!(await access.renew())) return
        for (const server of servers.keys()) if ('setSecureContext' in server) server.setSecureContext(secured(access))
        log.info({ fingerprint: access.identity.fingerprint }, 'the API is served with another certificate from now on')
      } catch (error) {
        log.error({ err: error }, `the API keeps its certificate: ${toFleetError(error).message}`)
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

/** How connections are taken, and who is answered over them. */
interface Kind {
  create(): Server | TlsServer
  /** Throws why a request is not answered. Returns the key of a caller that is limited to a deployer's routes. */
  admit(request: IncomingMessage): PublicKey | undefined
  /** What stands in front of the address. */
  readonly scheme: '' | 'https://'
}

/** Who may open the socket is up to its permissions. */
const SOCKET: Kind = { create: () => createServer(TIMEOUTS), admit: () => undefined, scheme: '' }
/** TCP with nothing asked, on loopback. */
const PLAIN: Kind = { ...SOCKET, admit: request => void assertNotFromAPage(request) }

const secured = ({ identity: { key, cert } }: Access) => ({ key, cert, minVersion: 'TLSv1.3' as const })

function guarded(access: Access, { log, deployers }: ApiInit): Kind {
  const check = createTokenCheck(access, log)
  const door = certified(host => access.identity.names(host))
  return {
    create: () => createTlsServer({ ...TIMEOUTS, ...secured(access), handshakeTimeout: HANDSHAKE_TIMEOUT }),
    admit(request) {
      assertNotFromAPage(request, door)
      if (offersKey(request)) return deployerOf(request, deployers)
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

/** What RFC 9110 (11.6.1, 10.2.3) wants with such an answer. */
function headersOf({ code, detail }: FleetError): Record<string, string> {
  if (code === 'unauthenticated') return { 'www-authenticate': 'Bearer realm="fleetd"' }
  return code === 'too-many' ? { 'retry-after': String(detail.retryAfter) } : {}
}

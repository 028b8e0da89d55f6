import type { IncomingMessage, ServerResponse } from 'node:http'
import type { FastifyInstance, FastifyReply, FastifyRequest } from 'fastify'
import type { Logger } from 'pino'
import type { Registry } from 'prom-client'
import * as z from 'zod'
import { ROUTES } from '../../../protocol/api/routes.ts'
import {
  check,
  type DownloadName,
  FleetError,
  HTTP_STATUS,
  type PlainName,
  PROBLEM_TYPE,
  type PublicKey,
  type Route,
  type RouteName,
  type StreamName,
  toFleetError,
  toProblem,
} from '../../../protocol/index.ts'
import { timeLimit } from '../../base/time-limit.ts'
import { mapInTurns, nextTurn } from '../../base/turns.ts'
import { readBinaryBody } from './binary-body.ts'
import type { Deployers } from './deployer.ts'
import type { Delegation } from './deployer-guards.ts'
import { DEPLOYER_ROUTES } from './deployer-routes.ts'
import { scopeOf } from './deployer-scope.ts'
import { sendDownload } from './download.ts'
import { filtered, type ResponseFilter } from './filter.ts'
import type { ApiHandlers, Handler } from './handlers.ts'
import { hasLongList, jsonInTurns } from './json.ts'
import { loadFastify } from './load-fastify.ts'
import { openapi } from './openapi.ts'
import { serveStream } from './stream.ts'

const MAX_BODY_BYTES = 16 * 1024

export interface AppInit {
  readonly handlers: ApiHandlers
  readonly log: Logger
  /** Loads the Prometheus registry that is served at `/metrics`. */
  readonly metrics?: () => Promise<Registry>
  /** If set, a TLS client may authenticate with a deployer key instead of the token. */
  readonly deployers?: Deployers
}

/** The access restrictions that apply to a request. */
export interface Caller {
  /** The deployer key that the caller authenticated with. If set, only `DEPLOYER_ROUTES` are allowed. */
  readonly deployer?: PublicKey | undefined
  readonly filter?: ResponseFilter | undefined
}

/** The router, shared by all listeners. */
export interface App {
  answer(request: IncomingMessage, response: ServerResponse, caller: Caller): void
  /** `METHOD PATH` of every route. */
  readonly routes: readonly string[]
  close(): Promise<void>
}

/**
 * Builds the router, in several turns of the event loop. Fastify and its compiled routes take about 3 MB, so import this
 * module only when needed.
 */
export async function createApp({ handlers: all, log, metrics, deployers }: AppInit): Promise<App> {
  const fastify = await loadFastify()
  const app = fastify({
    logger: false,
    exposeHeadRoutes: false,
    bodyLimit: MAX_BODY_BYTES,
    routerOptions: { maxParamLength: 300 },
    // Errors from the router itself: a path that is not UTF-8, or a parameter that is too long.
    frameworkErrors: (error, _request, reply) => void sendProblem(reply, fromFastify(error), log),
  })
  const routes: string[] = []
  app.addHook('onRoute', ({ method, url }) => void routes.push(`${method} ${url}`))
  // Reject text/plain bodies, because a browser can send them cross-origin without a preflight request.
  app.removeContentTypeParser('text/plain')
  app.setErrorHandler((error, _request, reply) => sendProblem(reply, fromFastify(error), log))
  app.setNotFoundHandler((request, reply) =>
    sendProblem(
      reply,
      new FleetError('not-found', `unknown API route: ${request.method} ${request.url.slice(0, 200)}`),
      log,
    ),
  )

  app.addContentTypeParser('application/octet-stream', (request: FastifyRequest, payload: IncomingMessage) =>
    readBinaryBody(payload, request.headers['content-length'], request.routeOptions.bodyLimit ?? MAX_BODY_BYTES),
  )

  const callers = new WeakMap<IncomingMessage, Caller>()
  // Check a deployer key's access in a hook, which runs before the body is read and covers routes outside ROUTES.
  app.addHook('onRequest', async request => {
    if (callers.get(request.raw)!.deployer !== undefined) assertDeployerRoute(request)
  })
  await mapInTurns(Object.entries<Route>(ROUTES), ([name, route]) => {
    const handler = ({ raw }: FastifyRequest): unknown => {
      const { deployer: key, filter } = callers.get(raw)!
      if (filter !== undefined) return filtered(route, all[name as RouteName], filter(name as RouteName))
      if (key === undefined) return all[name as RouteName]
      const restricted = DEPLOYER_ROUTES[name as RouteName] as (delegation: Delegation) => unknown
      return restricted.bind(undefined, { all, deployers: deployers!, scope: scopeOf(key, deployers!) })
    }
    if (route.download === true) serveDownload(app, name, route, handler as HandlerFor<DownloadName>, log)
    else if (route.events !== undefined) serveStreamAt(app, name, route, handler as HandlerFor<StreamName>)
    else serveAnswer(app, name, route, handler as HandlerFor<PlainName>)
  })

  app.get('/healthz', () => ({ ok: true }))
  app.get('/readyz', async (_request, reply) => {
    const readiness = all['GET /readyz']()
    return reply.code(readiness.ready ? 200 : 503).send(readiness)
  })
  app.get('/v1/openapi.json', async (_request, reply) =>
    openapi((await all['GET /v1/version']({}, goneSignal(reply))).version),
  )
  if (metrics !== undefined) {
    const registry = await metrics()
    app.get('/metrics', async (_request, reply) => reply.type(registry.contentType).send(await registry.metrics()))
  }
  await nextTurn()
  await app.ready()
  await nextTurn()
  return {
    answer(request, response, caller) {
      callers.set(request, caller)
      app.routing(request, response)
    },
    routes,
    close: () => app.close(),
  }
}

/** Returns the route's handler with the caller's access restrictions applied. */
type HandlerFor<N extends RouteName> = (request: FastifyRequest) => Handler<N>

function assertDeployerRoute({ method, routeOptions: { url } }: FastifyRequest): void {
  if (Object.hasOwn(DEPLOYER_ROUTES, `${method} ${url}`)) return
  throw new FleetError(
    'unauthorized',
    `a deployer key may not call ${url === undefined ? 'this route' : `${method} ${url}`}; use the API token (--api-token-file)`,
  )
}

function serveAnswer(app: FastifyInstance, name: string, route: Route, answer: HandlerFor<PlainName>): void {
  app.route({
    ...routeOptionsOf(name, route),
    async handler(request, reply) {
      const result = await answer(request)(receive(route, request) as never, deadlineSignal(request, reply))
      if (!hasLongList(result)) return result
      const json = await jsonInTurns(result)
      return reply.type('application/json; charset=utf-8').send(json)
    },
  })
}

function serveStreamAt(app: FastifyInstance, name: string, route: Route, stream: HandlerFor<StreamName>): void {
  app.route({
    ...routeOptionsOf(name, route),
    handler: async (request, reply) => {
      const received = receive(route, resumed(route, request))
      const signal = goneSignal(reply)
      reply.hijack()
      await serveStream(reply.raw, signal, update => stream(request)(received as never, update as never, signal), {
        lossless: route.lossless === true,
        ...(route.resume === undefined ? {} : { idOf: data => (data as { cursor?: number }).cursor }),
      })
    },
  })
}

/** Resumes a stream after the id that a reconnecting caller sends in `Last-Event-ID` (HTML standard, 9.2.4). */
function resumed({ resume }: Route, request: FastifyRequest): Pick<FastifyRequest, 'params' | 'query' | 'body'> {
  const last = request.headers['last-event-id']
  const { params, query, body } = request
  if (resume === undefined || last === undefined) return request
  return { params, query: { ...(query as object), [resume]: last }, body }
}

function serveDownload(
  app: FastifyInstance,
  name: string,
  route: Route,
  open: HandlerFor<DownloadName>,
  log: Logger,
): void {
  app.route({
    ...routeOptionsOf(name, route),
    handler: async (request, reply) => {
      const signal = goneSignal(reply)
      const download = await open(request)(receive(route, request) as never, signal)
      reply.hijack()
      await sendDownload(reply.raw, download, signal, log)
    },
  })
}

function routeOptionsOf(name: string, route: Route): { method: 'GET' | 'POST'; url: string; bodyLimit: number } {
  const [method, url] = name.split(' ') as ['GET' | 'POST', string]
  return { method, url, bodyLimit: route.maxBody ?? MAX_BODY_BYTES }
}

/** Validates a request against the route's schemas. Throws `bad-input` naming the field. */
function receive(route: Route, request: Pick<FastifyRequest, 'params' | 'query' | 'body'>): Record<string, unknown> {
  const received: Record<string, unknown> = {}
  for (const part of ['params', 'query', 'body'] as const) {
    const schema = route[part]
    if (schema === undefined) continue
    const checked = check(schema, request[part])
    if (!checked.success) {
      const { path, message } = checked.issue
      throw new FleetError('bad-input', `${[part, ...path].join('.')}: ${message}`)
    }
    received[part] = checked.data
  }
  return received
}

/** `Prefer: wait=SECONDS`, the caller's timeout (RFC 7240). */
const WAIT = /(?:^|[,;\s])wait=(\d{1,5})(?:$|[,;\s])/
/** The share of the caller's timeout that is reserved for sending the response. */
const RESPONSE_SHARE = 0.15

/**
 * Returns a signal that aborts when the caller disconnects. It also aborts shortly before the caller's timeout, so that
 * the caller still receives a specific error such as `no-quorum`.
 */
function deadlineSignal(request: FastifyRequest, reply: FastifyReply): AbortSignal {
  const [, seconds] = WAIT.exec(String(request.headers.prefer ?? '')) ?? []
  const gone = goneSignal(reply)
  if (seconds === undefined) return gone
  return timeLimit(Number(seconds) * 1_000 * (1 - RESPONSE_SHARE), gone)
}

/** Aborts when the response closes, because the caller disconnected or the response is complete. */
function goneSignal(reply: FastifyReply): AbortSignal {
  const gone = new AbortController()
  reply.raw.once('close', () => gone.abort())
  return gone.signal
}

function sendProblem(reply: FastifyReply, error: FleetError, log: Logger): FastifyReply {
  if (error.code === 'internal') log.error({ err: error.cause ?? error }, 'API request failed')
  return reply
    .code(HTTP_STATUS[error.code])
    .type(PROBLEM_TYPE)
    .send(JSON.stringify(toProblem(error)))
}

/** Converts Fastify's errors (body too large, invalid JSON, unknown content type) to `FleetError`. */
function fromFastify(error: unknown): FleetError {
  if (error instanceof FleetError) return error
  if (error instanceof z.ZodError) return new FleetError('bad-input', z.prettifyError(error))
  const status = (error as { statusCode?: unknown }).statusCode
  if (status === 413) return new FleetError('too-large', 'the request body is too large', { cause: error })
  if (typeof status === 'number' && status >= 400 && status < 500)
    return new FleetError('bad-input', (error as Error).message, { cause: error })
  return toFleetError(error)
}

import type { IncomingMessage, ServerResponse } from 'node:http'
import fastify, { type FastifyInstance, type FastifyReply, type FastifyRequest } from 'fastify'
import type { Logger } from 'pino'
import * as z from 'zod'
import {
  check,
  type DownloadName,
  FleetError,
  HTTP_STATUS,
  type PlainName,
  PROBLEM_TYPE,
  type PublicKey,
  ROUTES,
  type Route,
  type RouteName,
  type StreamName,
  toFleetError,
  toProblem,
} from '../../../protocol/index.ts'
import { timeLimit } from '../../base/time-limit.ts'
import type { ApiInit } from './api.ts'
import { DEPLOYER_ROUTES } from './deployer-routes.ts'
import { scopeOf } from './deployer-scope.ts'
import { sendDownload } from './download.ts'
import type { Handler } from './handlers.ts'
import { openapi } from './openapi.ts'
import { handlersOf } from './routes.ts'
import { serveStream } from './stream.ts'

const MAX_BODY = 16 * 1024

/** What answers requests, whichever server they came in by. */
export interface App {
  /** `deployer`: the key that the caller has proved, which limits it to `DEPLOYER_ROUTES`. */
  answer(request: IncomingMessage, response: ServerResponse, deployer?: PublicKey): void
  /** `METHOD PATH` of everything that is answered here. */
  readonly routes: readonly string[]
  close(): Promise<void>
}

/** The routes. Fastify and what it compiles for them take some 3 MB, so this module is loaded by whoever is asked something. */
export async function createApp({ service, log, metrics, deployers }: ApiInit): Promise<App> {
  const app = fastify({
    logger: false,
    exposeHeadRoutes: false,
    bodyLimit: MAX_BODY,
    routerOptions: { maxParamLength: 300 },
    // What the router itself refuses: a path that is no UTF-8, a parameter that is too long.
    frameworkErrors: (error, _request, reply) => void sendProblem(reply, fromFastify(error), log),
  })
  const routes: string[] = []
  app.addHook('onRoute', ({ method, url }) => void routes.push(`${method} ${url}`))
  // Only what a page cannot send to another site unasked.
  app.removeContentTypeParser('text/plain')
  app.setErrorHandler((error, _request, reply) => sendProblem(reply, fromFastify(error), log))
  app.setNotFoundHandler((request, reply) =>
    sendProblem(
      reply,
      new FleetError('not-found', `there is no ${request.method} ${request.url.slice(0, 200)} here`),
      log,
    ),
  )

  app.addContentTypeParser('application/octet-stream', { parseAs: 'buffer' }, (_request, body, done) =>
    done(null, body),
  )

  const callers = new WeakMap<IncomingMessage, PublicKey>()
  // Before the body is read, and for routes outside the table too.
  app.addHook('onRequest', async request => {
    if (callers.has(request.raw)) assertDeployerRoute(request)
  })
  const all = handlersOf(service)
  for (const [name, route] of Object.entries<Route>(ROUTES)) {
    const handler = ({ raw }: FastifyRequest): unknown => {
      const key = callers.get(raw)
      if (key === undefined) return all[name as RouteName]
      return DEPLOYER_ROUTES[name as RouteName]!({ all, deployers: deployers!, scope: scopeOf(key, deployers!) })
    }
    if (route.download === true) serveDownload(app, name, route, handler as HandlerFor<DownloadName>, log)
    else if (route.events !== undefined) serveStreamAt(app, name, route, handler as HandlerFor<StreamName>)
    else serveAnswer(app, name, route, handler as HandlerFor<PlainName>)
  }

  app.get('/healthz', () => ({ ok: true }))
  app.get('/readyz', async (_request, reply) => {
    const readiness = await service.readiness()
    return reply.code(readiness.ready ? 200 : 503).send(readiness)
  })
  app.get('/v1/openapi.json', async () => openapi((await service.version()).version))
  if (metrics !== undefined) {
    app.get('/metrics', async (_request, reply) => reply.type(metrics.contentType).send(await metrics.metrics()))
  }
  await app.ready()
  return {
    answer(request, response, deployer) {
      if (deployer !== undefined) callers.set(request, deployer)
      app.routing(request, response)
    },
    routes,
    close: () => app.close(),
  }
}

/** Picks the handler by who is calling. */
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
    ...place(name, route),
    handler: async (request, reply) => answer(request)(receive(route, request) as never, patienceOf(request, reply)),
  })
}

function serveStreamAt(app: FastifyInstance, name: string, route: Route, stream: HandlerFor<StreamName>): void {
  app.route({
    ...place(name, route),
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

/** A caller that lost a stream names the last id that it got (HTML standard, 9.2.4); it goes on behind that. */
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
    ...place(name, route),
    handler: async (request, reply) => {
      const signal = goneSignal(reply)
      const download = await open(request)(receive(route, request) as never, signal)
      reply.hijack()
      await sendDownload(reply.raw, download, signal, log)
    },
  })
}

function place(name: string, route: Route): { method: 'GET' | 'POST'; url: string; bodyLimit: number } {
  const [method, url] = name.split(' ') as ['GET' | 'POST', string]
  return { method, url, bodyLimit: route.maxBody ?? MAX_BODY }
}

/** Checks what came in against the table. Throws `bad-input` naming the field. */
function receive(route: Route, request: Pick<FastifyRequest, 'params' | 'query' | 'body'>): Record<string, unknown> {
  const received: Record<string, unknown> = {}
  for (const part of ['params', 'query', 'body'] as const) {
    const schema = route[part]
    if (schema === undefined) continue
    const checked = check(schema, request[part])
    if (!checked.success) {
      const { path, message } = checked.objection
      throw new FleetError('bad-input', `${[part, ...path].join('.')}: ${message}`)
    }
    received[part] = checked.data
  }
  return received
}

/** The caller waits for so many seconds (RFC 7240). */
const WAIT = /(?:^|[,;\s])wait=(\d{1,5})(?:$|[,;\s])/
/** Of the time that the caller waits, how much is left for the answer to be made and to get there. */
const TO_ANSWER = 0.15

/** Aborts when the caller has gone away, and shortly before it gives up where it says when that is: who found no quorum by then says so. */
function patienceOf(request: FastifyRequest, reply: FastifyReply): AbortSignal {
  const [, seconds] = WAIT.exec(String(request.headers.prefer ?? '')) ?? []
  const gone = goneSignal(reply)
  if (seconds === undefined) return gone
  return timeLimit(Number(seconds) * 1_000 * (1 - TO_ANSWER), gone)
}

/** Aborts when the caller has gone away; also when it has its answer, and nobody listens any more. */
function goneSignal(reply: FastifyReply): AbortSignal {
  const gone = new AbortController()
  reply.raw.once('close', () => gone.abort())
  return gone.signal
}

function sendProblem(reply: FastifyReply, error: FleetError, log: Logger): FastifyReply {
  if (error.code === 'internal') log.error({ err: error.cause ?? error }, 'a request failed')
  return reply
    .code(HTTP_STATUS[error.code])
    .type(PROBLEM_TYPE)
    .send(JSON.stringify(toProblem(error)))
}

/** Fastify's own refusals (a body too large, no JSON, an unknown content type) as ours. */
function fromFastify(error: unknown): FleetError {
  if (error instanceof FleetError) return error
  if (error instanceof z.ZodError) return new FleetError('bad-input', z.prettifyError(error))
  const status = (error as { statusCode?: unknown }).statusCode
  if (status === 413) return new FleetError('too-large', 'the body of the request is over the limit', { cause: error })
  if (typeof status === 'number' && status >= 400 && status < 500)
    return new FleetError('bad-input', (error as Error).message, { cause: error })
  return toFleetError(error)
}

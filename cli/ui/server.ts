import { timingSafeEqual } from 'node:crypto'
import { once } from 'node:events'
import { readFile } from 'node:fs/promises'
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { json } from 'node:stream/consumers'
import { ACCESS_PATH, type AccessView, PAGE_HEADERS, pageFileOf, pageRouteOf } from '../../protocol/api/page.ts'
import { ACTION_PATH, RIGHTS_PATH } from '../../protocol/api/page-actions.ts'
import { ROUTES } from '../../protocol/api/routes.ts'
import { assertNotFromAPage } from '../../protocol/api/same-origin.ts'
import { FleetError, PROBLEM_TYPE, type Route, toFleetError, toProblem } from '../../protocol/index.ts'
import type { ApiClient } from '../connection/client.ts'
import type { Actions } from './actions.ts'
import { forwardStream } from './streams.ts'

/** The size limit of a request's body, unless its route has another. */
const MAX_BODY_BYTES = 16 * 1024
const MAX_CONNECTIONS = 128

export interface Site {
  readonly port: number
  /** The secret that every request needs, except those for the page's own files. */
  readonly token: string
  /** The directory of the built page. */
  readonly directory: string
  readonly client: ApiClient
  readonly actions: Actions
}

export async function serve(site: Site): Promise<{ readonly port: number } & AsyncDisposable> {
  const server = createServer({ requestTimeout: 30_000, headersTimeout: 10_000 }, (request, response) => {
    for (const [name, value] of Object.entries(PAGE_HEADERS)) response.setHeader(name, value)
    response.setHeader('cache-control', 'no-store')
    answer(request, response, site).catch((error: unknown) => {
      const problem = toProblem(toFleetError(error))
      response.writeHead(problem.status, { 'content-type': PROBLEM_TYPE }).end(JSON.stringify(problem))
    })
  })
  server.maxConnections = MAX_CONNECTIONS
  await once(server.listen(site.port, '127.0.0.1'), 'listening').catch((cause: NodeJS.ErrnoException) => {
    const why = cause.code === 'EADDRINUSE' ? 'the port is in use' : cause.message
    throw new FleetError('refused', `cannot listen on 127.0.0.1:${site.port}: ${why}; choose another with --port`)
  })
  return {
    port: (server.address() as AddressInfo).port,
    [Symbol.asyncDispose]() {
      const closed = server[Symbol.asyncDispose]()
      server.closeAllConnections()
      return closed
    },
  }
}

async function answer(request: IncomingMessage, response: ServerResponse, site: Site): Promise<void> {
  assertNotFromAPage(request)
  const { method, url = '/' } = request
  const { pathname, searchParams } = new URL(url, 'http://localhost')
  const file = pageFileOf(method, pathname)
  if (file !== undefined) {
    const content = await readFile(join(site.directory, file.file)).catch(cause => {
      throw new FleetError('unavailable', 'this fleetctl has no web page beside it; install it again', { cause })
    })
    return void response.writeHead(200, { 'content-type': file.type }).end(content)
  }
  assertToken(request, site.token)
  const query = Object.fromEntries(searchParams)
  const send = (value: unknown): void =>
    void response.writeHead(200, { 'content-type': 'application/json' }).end(JSON.stringify(value))
  const app = { group: query.group ?? '', app: query.app ?? '' }
  switch (`${method} ${pathname}`) {
    case `GET ${ACCESS_PATH}`:
      return send({ restriction: null, hasActions: true } satisfies AccessView)
    case `GET ${RIGHTS_PATH}`:
      return send(await site.actions.rights(app))
    case `GET ${ACTION_PATH}`:
      return send(site.actions.newest(app) ?? null)
    case `POST ${ACTION_PATH}`:
      return send(site.actions.start(app, await bodyOf(request, MAX_BODY_BYTES)))
  }
  const found = pageRouteOf(method, url)
  if (found === undefined) throw new FleetError('not-found', 'no such route; fleetctl ui offers only those of the page')
  const { events, maxBody = MAX_BODY_BYTES }: Route = ROUTES[found.name]
  const input = { params: found.params, query, ...(method === 'POST' && { body: await bodyOf(request, maxBody) }) }
  // The daemon checks the input.
  if (events === undefined) send(await site.client.call(found.name as 'GET /v1/apps', input))
  else await forwardStream(site.client, found.name, input, response)
}

/** The token travels in a header. A cookie would also be sent to every other port of 127.0.0.1. */
function assertToken({ headers }: IncomingMessage, token: string): void {
  const [given, wanted] = [Buffer.from(headers.authorization ?? ''), Buffer.from(`Bearer ${token}`)]
  if (given.length !== wanted.length || !timingSafeEqual(given, wanted))
    throw new FleetError('unauthenticated', 'this page needs the whole link that "fleetctl ui" printed when it started')
}

async function bodyOf(request: IncomingMessage, maxBytes: number): Promise<unknown> {
  if (!(Number(request.headers['content-length']) <= maxBytes))
    throw new FleetError('too-large', `the request needs a Content-Length of at most ${maxBytes} bytes`)
  return json(request).catch(cause => {
    throw new FleetError('bad-input', 'the body of the request is not JSON', { cause })
  })
}

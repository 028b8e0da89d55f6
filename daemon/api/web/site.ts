import { readFile } from 'node:fs/promises'
import type { IncomingMessage, ServerResponse } from 'node:http'
import { join } from 'node:path'
import { FleetError, PROBLEM_TYPE, type RouteName, toFleetError, toProblem } from '../../../protocol/index.ts'
import { type Api, assertNotFromAPage } from '../http/index.ts'
import { restrictionOf, type WebAccess } from './access.ts'
import { ACCESS_PATH, type AccessView } from './access-view.ts'
import { publicView, WEB_ROUTES } from './public-view.ts'

export interface Site {
  readonly api: Pick<Api, 'answer'>
  readonly access: WebAccess
  /** The directory of the built page. */
  readonly directory: string
}

const ROUTE_NAMES = Object.keys(WEB_ROUTES) as RouteName[]
export const READABLE = ROUTE_NAMES.filter(name => name.startsWith('GET '))
export const SUBMITTABLE = ROUTE_NAMES.filter(name => name.startsWith('POST '))

const FILES: Readonly<Record<string, { file: string; type: string }>> = {
  '/': { file: 'index.html', type: 'text/html; charset=utf-8' },
  '/page.js': { file: 'page.js', type: 'text/javascript; charset=utf-8' },
  '/page.css': { file: 'page.css', type: 'text/css; charset=utf-8' },
  '/icon.svg': { file: 'icon.svg', type: 'image/svg+xml' },
}

/** Matches one path parameter. It excludes any character that a router might read as a segment separator. */
const SEGMENT = '[A-Za-z0-9._:-]+'
const READABLE_PATH = new RegExp(
  `^(?:${READABLE.map(name => name.slice('GET '.length).replaceAll(/:\w+/g, SEGMENT)).join('|')})$`,
)

/** Headers for every response. They stop the page from using other origins' resources or being embedded. */
const HEADERS = {
  'content-security-policy':
    "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'",
  'cross-origin-opener-policy': 'same-origin',
  'cross-origin-resource-policy': 'same-origin',
  'referrer-policy': 'no-referrer',
  'x-content-type-options': 'nosniff',
} as const

/** Handles one request. For a bad request, it sends an error response instead of throwing. */
export async function serve(request: IncomingMessage, response: ServerResponse, site: Site): Promise<void> {
  for (const [name, value] of Object.entries(HEADERS)) response.setHeader(name, value)
  try {
    assertNotFromAPage(request)
    const { pathname } = new URL(request.url ?? '/', 'http://localhost')
    const isRead = request.method === 'GET' && READABLE_PATH.test(pathname) && request.url!.startsWith(pathname)
    if (isRead || SUBMITTABLE.some(name => name === `${request.method} ${request.url}`)) {
      const restriction = await restrictionOf(request.socket, site.access)
      // Skip a client that has already disconnected: its stream would miss the close event and never end.
      if (request.socket.destroyed) return
      site.api.answer(request, response, restriction === undefined ? undefined : publicView(restriction))
      return
    }
    if (request.method === 'GET' && pathname === ACCESS_PATH) {
      const view: AccessView = { restriction: (await restrictionOf(request.socket, site.access)) ?? null }
      response.writeHead(200, { 'content-type': 'application/json', 'cache-control': 'no-store' })
      response.end(JSON.stringify(view))
      return
    }
    const found = Object.hasOwn(FILES, pathname) ? FILES[pathname] : undefined
    if (found === undefined || (request.method !== 'GET' && request.method !== 'HEAD'))
      throw new FleetError(
        'not-found',
        'no such route; the web server offers only the page, read-only API routes and submission of signed statements',
      )
    const content = await readFile(join(site.directory, found.file)).catch(error => {
      throw new FleetError('unavailable', 'this build has no web page; build it with "npm run build"', { cause: error })
    })
    response.writeHead(200, {
      'content-type': found.type,
      'cache-control': 'no-cache',
      'content-length': content.length,
    })
    response.end(request.method === 'HEAD' ? undefined : content)
  } catch (error) {
    const problem = toProblem(toFleetError(error))
    response
      .writeHead(problem.status, { 'content-type': PROBLEM_TYPE, connection: 'close' })
      .end(JSON.stringify(problem))
  }
}

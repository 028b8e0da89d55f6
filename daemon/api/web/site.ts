import { readFile } from 'node:fs/promises'
import type { IncomingMessage, ServerResponse } from 'node:http'
import { join } from 'node:path'
import { FleetError, PROBLEM_TYPE, type RouteName, toFleetError, toProblem } from '../../../protocol/index.ts'
import { type Api, assertNotFromAPage } from '../http/index.ts'

export interface Site {
  readonly api: Pick<Api, 'answer'>
  /** The directory of the built page. */
  readonly directory: string
}

/** The read-only routes that the page may call. The daemon's log is left out, because it may be sensitive. */
export const READABLE: readonly RouteName[] = [
  'GET /v1/info',
  'GET /v1/members',
  'GET /v1/members/watch',
  'GET /v1/rtt',
  'GET /v1/events',
  'GET /v1/images',
  'GET /v1/images/:ref',
  'GET /v1/images/:ref/peers',
  'GET /v1/rollouts',
  'GET /v1/rollouts/:group',
  'GET /v1/rollouts/:group/watch',
  'GET /v1/rollouts/:group/history',
  'GET /v1/rollouts/:group/explain/:node',
  'GET /v1/ledger/:group',
  'GET /v1/divergence',
  'GET /v1/hotfixes',
  'GET /v1/drift',
  'GET /v1/evidence',
  'GET /v1/audit',
  'GET /v1/audit/verify',
  'GET /v1/why/:node',
  'GET /v1/promises',
  'GET /v1/apps',
  'GET /v1/logs/:group/:app',
  'GET /v1/rollouts/:group/hosts',
]

/** The routes that the page may post to. They take signed statements, so the sender needs no authority. */
export const SUBMITTABLE: readonly RouteName[] = ['POST /v1/rollouts', 'POST /v1/orders', 'POST /v1/policy']

const FILES: Readonly<Record<string, { file: string; type: string }>> = {
  '/': { file: 'index.html', type: 'text/html; charset=utf-8' },
  '/page.js': { file: 'page.js', type: 'text/javascript; charset=utf-8' },
  '/page.css': { file: 'page.css', type: 'text/css; charset=utf-8' },
  '/icon.svg': { file: 'icon.svg', type: 'image/svg+xml' },
}

/** One path parameter. Excludes anything that a router might read as several segments. */
const SEGMENT = '[A-Za-z0-9._:-]+'
const READABLE_PATH = new RegExp(
  `^(?:${READABLE.map(name => name.slice('GET '.length).replaceAll(/:\w+/g, SEGMENT)).join('|')})$`,
)

/** Sent with every response: the page loads nothing from other origins, and cannot be embedded. */
const HEADERS = {
  'content-security-policy':
    "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'",
  'cross-origin-opener-policy': 'same-origin',
  'cross-origin-resource-policy': 'same-origin',
  'referrer-policy': 'no-referrer',
  'x-content-type-options': 'nosniff',
} as const

/** Handles one request. A bad request gets an error response and does not reject. */
export async function serve(request: IncomingMessage, response: ServerResponse, site: Site): Promise<void> {
  for (const [name, value] of Object.entries(HEADERS)) response.setHeader(name, value)
  try {
    assertNotFromAPage(request)
    const { pathname } = new URL(request.url ?? '/', 'http://localhost')
    const isRead = request.method === 'GET' && READABLE_PATH.test(pathname) && request.url!.startsWith(pathname)
    if (isRead || SUBMITTABLE.some(name => name === `${request.method} ${request.url}`)) {
      site.api.answer(request, response)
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

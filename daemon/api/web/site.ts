import { readFile } from 'node:fs/promises'
import type { IncomingMessage, ServerResponse } from 'node:http'
import { join } from 'node:path'
import { ACCESS_PATH, type AccessView, PAGE_HEADERS, pageFileOf, pageRouteOf } from '../../../protocol/api/page.ts'
import { FleetError, PROBLEM_TYPE, toFleetError, toProblem } from '../../../protocol/index.ts'
import { type Api, assertNotFromAPage } from '../http/index.ts'
import { restrictionOf, type WebAccess } from './access.ts'
import { publicView } from './public-view.ts'

export interface Site {
  readonly api: Pick<Api, 'answer'>
  readonly access: WebAccess
  /** The directory of the built page. */
  readonly directory: string
}

/** Handles one request. For a bad request, it sends an error response instead of throwing. */
export async function serve(request: IncomingMessage, response: ServerResponse, site: Site): Promise<void> {
  for (const [name, value] of Object.entries(PAGE_HEADERS)) response.setHeader(name, value)
  try {
    assertNotFromAPage(request)
    const { pathname } = new URL(request.url ?? '/', 'http://localhost')
    if (pageRouteOf(request.method, request.url ?? '/') !== undefined) {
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
    const found = pageFileOf(request.method, pathname)
    if (found === undefined)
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

import { createServer } from 'node:http'
import { join } from 'node:path'
import type { Logger } from 'pino'
import { toFleetError } from '../../../protocol/index.ts'
import { connectionLimit } from '../../base/descriptors.ts'
import { type Api, listen } from '../http/index.ts'
import type { WebAccess } from './access.ts'

export const DEFAULT_WEB = '127.0.0.1:7980'
/** The maximum number of concurrent connections. It allows for about 20 browsers, at six connections each. */
const MAX_CONNECTIONS = 128

export interface Web {
  /** `HOST:PORT`, with the bound port. */
  readonly address: string
  close(): Promise<void>
}

export interface WebInit {
  /** `HOST:PORT` on loopback, `off`, or undefined for DEFAULT_WEB. */
  readonly address: string | undefined
  /** Which local users may see private data such as app output. Defaults to `owner`. */
  readonly access?: WebAccess | undefined
  readonly api: Pick<Api, 'answer'>
  /** The directory of the built page. Defaults to `page` next to the program. */
  readonly directory?: string
  readonly log: Logger
}

/**
 * Starts the web server. Returns undefined if the page is disabled or the default address is in use, which is normal on
 * a host with several daemons. Throws `unavailable` if an explicitly configured address is in use.
 */
export async function serveWeb(init: WebInit): Promise<Web | undefined> {
  const { address, access = 'owner', api, directory = join(import.meta.dirname, 'page'), log } = init
  if (address === 'off') return undefined
  const server = createServer({ requestTimeout: 30_000, headersTimeout: 10_000, keepAliveTimeout: 5_000 })
  server.maxConnections = connectionLimit(MAX_CONNECTIONS)
  server.on('request', (request, response) => {
    import('./site.ts')
      .then(({ serve }) => serve(request, response, { api, access, directory }))
      .catch(error => {
        log.error({ err: error }, 'web page request failed')
        response.destroy()
      })
  })
  let bound: string
  try {
    bound = await listen(server, address ?? DEFAULT_WEB, { flag: '--web' })
  } catch (error) {
    if (address !== undefined) throw error
    log.info(`continuing without the web page: ${toFleetError(error).message}`)
    return undefined
  }
  server.on('error', error => log.error({ err: error }, `web server on ${bound} failed`))
  return {
    address: bound,
    close() {
      const closed = new Promise<void>(done => void server.close(() => done()))
      server.closeAllConnections()
      return closed
    },
  }
}

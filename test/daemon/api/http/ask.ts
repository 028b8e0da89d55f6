import { type IncomingHttpHeaders, type RequestOptions, request } from 'node:http'

/** An HTTP response. */
export interface Answer {
  readonly status: number
  readonly type: string
  readonly headers: IncomingHttpHeaders
  readonly body: string
  json(): { code: string; detail: string; [key: string]: unknown }
}

export interface Ask {
  readonly method?: string
  readonly headers?: Record<string, string>
  readonly body?: string | undefined
  /** Disconnects from a stream once this returns true. */
  readonly until?: (body: string) => boolean
}

/** Converts a `unix:PATH` or `HOST:PORT` address to `node:http` request options. */
export const target = (address: string): Pick<RequestOptions, 'socketPath' | 'host' | 'port'> =>
  address.startsWith('unix:')
    ? { socketPath: address.slice(5) }
    : { host: '127.0.0.1', port: Number(address.split(':').at(-1)) }

/** Sends one request on a new connection. Rejects if the connection breaks before the response is complete. */
export function ask(address: string, path: string, options: Ask = {}): Promise<Answer> {
  return new Promise((done, fail) => {
    const { method = 'GET', headers = {} } = options
    const asked = request({ ...target(address), path, method, headers, agent: false })
    asked.once('error', fail)
    asked.once('response', response => {
      let body = ''
      const finish = (): void => {
        const { statusCode = 0, headers } = response
        const type = headers['content-type'] ?? ''
        done({ status: statusCode, type, headers, body, json: () => JSON.parse(body) })
      }
      response.on('data', part => {
        body += part
        if (options.until?.(body) !== true) return
        finish()
        asked.destroy()
      })
      response.once('error', fail) // the server may hang up in the middle of its answer
      response.once('end', finish)
    })
    asked.end(options.body)
  })
}

export const post = (address: string, path: string, body: unknown): Promise<Answer> =>
  ask(address, path, {
    method: 'POST',
    headers: { 'content-type': 'application/json' },
    body: typeof body === 'string' ? body : JSON.stringify(body),
  })

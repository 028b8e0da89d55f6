import { request } from 'node:http'
import type { MemberView } from '../../protocol/index.ts'

export interface HttpAnswer {
  readonly status: number
  readonly type: string
  readonly body: string
}

/** Sends a request to a daemon's Unix socket. */
export function fetchFrom(socketPath: string, path: string, method: 'GET' | 'POST' = 'GET'): Promise<HttpAnswer> {
  return new Promise((done, fail) => {
    const asked = request({ socketPath, path, method, agent: false }, answer => {
      let body = ''
      answer.setEncoding('utf8').on('data', text => {
        body += text
      })
      answer.once('end', () =>
        done({ status: answer.statusCode ?? 0, type: answer.headers['content-type'] ?? '', body }),
      )
      answer.once('error', fail)
    })
    asked.once('error', fail).end()
  })
}

/** Fetches JSON from the daemon's API. Throws unless the status is 200. */
export async function getJson<T = object>({ socket }: { socket: string }, path: string): Promise<T> {
  const { status, body } = await fetchFrom(socket, path)
  if (status !== 200) throw new Error(`GET ${path} answered ${status}: ${body}`)
  return JSON.parse(body) as T
}

/** Lists a daemon's members through its API, which is much cheaper for polling than starting fleetctl. */
export async function membersAt(daemon: { socket: string }): Promise<MemberView[]> {
  return (await getJson<{ members: MemberView[] }>(daemon, '/v1/members')).members
}

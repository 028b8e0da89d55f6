// Generates the API reads of operators, the web UI, Prometheus and a DNS resolver for `bench scale`.
import { get } from 'node:http'
import { finished } from 'node:stream/promises'
import { encode } from 'dns-packet'
import { pause } from '../../daemon/base/time-limit.ts'
import { APP, GROUP } from './hosts.ts'

const PAUSE_MS = 250

const dnsPath = (name: string): string =>
  `/v1/dns?transport=tcp&query=${encode({ type: 'query', questions: [{ type: 'A', name }] }).toString('base64url')}`

/**
 * The routes that each concurrent reader requests. The second reader is slow, because its routes query mock hosts,
 * which never answer.
 */
const READERS: readonly (readonly string[])[] = [
  [
    ...['/v1/members', '/v1/services', '/v1/sd/prometheus', '/v1/promises', '/metrics', '/v1/info', '/v1/rollouts'],
    ...[`/v1/rollouts/${GROUP}`, `/v1/ledger/${GROUP}`, '/v1/voters'],
    ...[dnsPath(`${APP}.service.fleet`), dnsPath('web-1.node.fleet')],
  ],
  ['/v1/apps', '/v1/divergence', `/v1/rollouts/${GROUP}/explain/web-4`, `/v1/rollouts/${GROUP}/hosts`],
  ['/v1/members/watch'],
  [`/v1/rollouts/${GROUP}/watch`],
]

/** Requests one route, reads the whole response and discards it. */
export function read(socketPath: string, path: string, signal?: AbortSignal): Promise<void> {
  return new Promise((resolve, reject) => {
    get({ socketPath, path, ...(signal && { signal }) }, response => {
      if (response.statusCode !== 200) reject(new Error(`GET ${path} answered with status ${response.statusCode}`))
      finished(response.resume()).then(resolve, reject)
    }).on('error', reject)
  })
}

/** Reads the routes over and over while `work` runs. */
export async function whileReading<T>(socket: string, work: () => Promise<T>): Promise<T> {
  const done = new AbortController()
  const { signal } = done
  const readInTurn = async (paths: readonly string[]): Promise<void> => {
    for (let at = 0; !signal.aborted; await pause(PAUSE_MS, signal))
      await read(socket, paths[at++ % paths.length]!, signal).catch(error => {
        if (!signal.aborted) throw error
      })
  }
  const [result] = await Promise.all([work().finally(() => done.abort()), ...READERS.map(readInTurn)])
  return result
}

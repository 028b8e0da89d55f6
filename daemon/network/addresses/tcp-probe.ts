import { connect } from 'node:net'
import type { Endpoint } from './address.ts'

/**
 * The number of connection attempts per address, spread over the timeout. Several are needed because the kernel waits a
 * second before resending a lost SYN (RFC 6298, section 2.1). At 20% packet loss, about one probe in sixty loses all
 * four attempts.
 */
const TRIES = 4

/**
 * Probes endpoints with TCP connections that send no data. Resolves with `open` if any accepts, `refused` if all
 * refuse, or `none` after `timeout` milliseconds. Failures of the `optional` endpoints are ignored.
 */
export function tcpProbe(
  endpoints: readonly Endpoint[],
  timeout: number,
  optional: readonly Endpoint[] = [],
): Promise<'open' | 'refused' | 'none'> {
  return new Promise(resolve => {
    const refusals = new Set<Endpoint>()
    const pending = new Set<() => void>()
    let timer: NodeJS.Timeout | undefined
    const conclude = (answer: 'open' | 'refused' | 'none'): void => {
      clearTimeout(timer)
      for (const close of pending) close()
      resolve(answer)
    }
    // Spread the TRIES attempts over the timeout. Starting them all at once for every peer would add load to a busy
    // host.
    const begin = (tries: number): void => {
      for (const endpoint of [...endpoints, ...optional]) {
        const socket = connect({ host: endpoint.host, port: endpoint.port })
        const close = (): void => {
          pending.delete(close)
          socket.destroy()
        }
        pending.add(close)
        socket.once('connect', () => conclude('open'))
        socket.once('error', (error: NodeJS.ErrnoException) => {
          close()
          if (error.code === 'ECONNREFUSED' && endpoints.includes(endpoint)) refusals.add(endpoint)
          if (refusals.size === endpoints.length) conclude('refused')
        })
      }
      timer = setTimeout(
        // setImmediate lets an answer that arrived during an event loop stall be read first.
        () => (tries < TRIES ? begin(tries + 1) : setImmediate(() => conclude('none'))),
        timeout / TRIES,
      )
    }
    begin(1)
  })
}

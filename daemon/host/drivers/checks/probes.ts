import http from 'node:http'
import type https from 'node:https'
import { connect } from 'node:net'
import { type CheckConfig, splitHostPort } from '../../../../protocol/index.ts'
import type { Shell } from '../../../base/command.ts'
import { loadHttps } from '../../../base/lazy-tls.ts'
import { withDeadline } from '../../../base/time-limit.ts'
import { runHook } from '../hooks.ts'
import type { Check } from './health.ts'
import { explainTlsError, tlsOptionsOf } from './probe-tls.ts'

/** How much of an HTTP check's response body is read. The rest is ignored. */
const MAX_BODY_BYTES = 16 * 1024

/** Runs a check once, within its timeout. Returns the failure reason, or undefined on success. Never throws. */
export async function probe(check: Check, shell: Shell, signal: AbortSignal): Promise<string | undefined> {
  const { timeout } = check
  if (check.http !== undefined) {
    const url = check.http
    return withDeadline(signal, timeout, async bounded => {
      try {
        return await probeHttp({ ...check, http: url }, await tlsOptionsOf(check.tls, shell), bounded)
      } catch (error) {
        return `${url}: ${(error as Error).message}`
      }
    })
  }
  if (check.tcp !== undefined) {
    const target = check.tcp
    return withDeadline(signal, timeout, bounded => probeTcp(target, timeout, bounded))
  }
  const result = await runHook({ ...shell, command: check.argv ?? check.exec!, timeout, signal })
  return result.answer === 'ok' ? undefined : `${check.exec}: ${result.reason}`
}

/** Runs an HTTP check, which passes if a complete 2xx or 3xx response arrives in time. Redirects are not followed. */
function probeHttp(
  check: CheckConfig & { http: string },
  tls: https.RequestOptions,
  signal: AbortSignal,
): Promise<string | undefined> {
  const { http: url, timeout } = check
  return new Promise(resolve => {
    const late = `${url} did not answer within ${timeout} ms`
    const { get } = /^https:/i.test(url) ? loadHttps() : http
    // No keep-alive: a reused connection would not show whether the server accepts new ones.
    const request = get(url, { ...tls, signal, agent: false, headers: { 'user-agent': 'fleetd' } }, response => {
      const { statusCode = 0 } = response
      const verdict = statusCode >= 200 && statusCode < 400 ? undefined : `${url} answered ${statusCode}`
      let received = 0
      response.on('data', (chunk: Buffer) => {
        received += chunk.byteLength
        if (received < MAX_BODY_BYTES) return
        resolve(verdict)
        request.destroy()
      })
      response.once('end', () => resolve(verdict))
      response.once('error', error => resolve(signal.aborted ? late : `${url} aborted its response: ${error.message}`))
    })
    request.once('error', error =>
      resolve(signal.aborted ? late : `${url}: ${explainTlsError(error, check.tls) ?? textOf(error)}`),
    )
  })
}

/** Passes when a connection is accepted. */
function probeTcp(target: string, timeout: number, signal: AbortSignal): Promise<string | undefined> {
  const endpoint = splitHostPort(target)
  if (endpoint === undefined) return Promise.resolve(`${target}: expected HOST:PORT`)
  return new Promise(resolve => {
    const socket = connect({ ...endpoint, signal })
    socket.once('connect', () => {
      resolve(undefined)
      socket.destroy()
    })
    socket.once('error', error =>
      resolve(signal.aborted ? `${target}: no connection within ${timeout} ms` : `${target}: ${textOf(error)}`),
    )
  })
}

function textOf(error: NodeJS.ErrnoException): string {
  if (error.code === 'ECONNREFUSED') return 'connection refused (ECONNREFUSED)'
  return error.code ?? error.message
}

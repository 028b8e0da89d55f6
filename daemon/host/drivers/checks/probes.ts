import http from 'node:http'
import type https from 'node:https'
import { connect } from 'node:net'
import { type CheckConfig, splitHostPort } from '../../../../protocol/index.ts'
import type { runCommand, Shell } from '../../../base/command.ts'
import { loadHttps } from '../../../base/lazy-tls.ts'
import { withDeadline } from '../../../base/time-limit.ts'
import { runHook } from '../hooks.ts'
import type { Check } from './health.ts'
import { explainTlsError, tlsOptionsOf } from './probe-tls.ts'

/** How much of an HTTP check's response body is read. The rest is ignored. */
const MAX_BODY_BYTES = 16 * 1024

/**
 * Gives each address of a name half of the check's time. Node tries one address at a time, and by default gives each up
 * after 250 ms, which no distant server can meet.
 */
const dualStack = (timeoutMs: number): { autoSelectFamilyAttemptTimeout: number } => ({
  autoSelectFamilyAttemptTimeout: Math.max(1, Math.ceil(timeoutMs / 2)),
})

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
  return probeCommand(check, shell, signal)
}

export async function probeCommand(
  { argv, exec, timeout }: Check,
  shell: Shell,
  signal: AbortSignal,
  execute?: typeof runCommand,
): Promise<string | undefined> {
  const result = await runHook({ ...shell, command: argv ?? exec!, timeout, signal }, execute)
  return result.answer === 'ok' ? undefined : `${[exec].flat().join(' ')}: ${result.reason}`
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
    const options = { ...tls, ...dualStack(timeout), signal, agent: false, headers: { 'user-agent': 'fleetd' } }
    const request = get(url, options, response => {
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
    const socket = connect({ ...endpoint, ...dualStack(timeout), signal })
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

// Posts one message to a target. The URL is a secret, so no result quotes it.
import http, { type IncomingMessage } from 'node:http'
import type { NotifyTarget } from '../../protocol/index.ts'
import type { DeliveryResult } from '../../rollout/index.ts'
import { loadHttps } from '../base/lazy-tls.ts'
import { withDeadline } from '../base/time-limit.ts'
import { type Request, requestFor } from './formats.ts'
import type { Notification } from './text.ts'

export const REQUEST_TIMEOUT_MS = 10_000
const MAX_RESPONSE_BYTES = 4096
const MAX_QUOTED = 120
const LOOPBACK = /^(localhost|127(\.\d+){3}|\[::1\])$/

interface Response extends Pick<IncomingMessage, 'headers'> {
  readonly status: number
  readonly body: string
}

/** Never rejects. */
export function deliver(target: NotifyTarget, notification: Notification, outer: AbortSignal): Promise<DeliveryResult> {
  return withDeadline(outer, REQUEST_TIMEOUT_MS, async signal => {
    let isSent = false
    try {
      const request = requestFor(target, notification, Date.now())
      return resultOf(
        await post(request, signal, () => {
          isSent = true
        }),
        request.url,
      )
    } catch (error) {
      const { code = 'unknown error' } = error as NodeJS.ErrnoException
      const reason = signal.aborted ? `no answer within ${REQUEST_TIMEOUT_MS / 1000} s` : `the request failed (${code})`
      return { type: 'failed', reason, mayBeRead: isSent }
    }
  })
}

/** Follows no redirect, which would take the message and its credentials elsewhere. */
function post({ url, headers, body }: Request, signal: AbortSignal, onSent: () => void): Promise<Response> {
  const { request, Agent } = url.protocol === 'https:' ? loadHttps() : http
  const agent = new Agent(LOOPBACK.test(url.hostname) ? {} : { proxyEnv: process.env })
  return new Promise<Response>((resolve, reject) => {
    const options = { method: 'POST', agent, signal, headers: { ...headers, 'user-agent': 'fleetd' } }
    const sent = request(url, options, response => {
      const { statusCode: status = 0, headers } = response
      let text = ''
      const end = (): void => resolve({ status, headers, body: text })
      if (status < 300) return end()
      response.setEncoding('utf8').on('error', end).on('close', end)
      response.on('data', (chunk: string) => {
        text += chunk
        if (text.length > MAX_RESPONSE_BYTES) end()
      })
    })
    sent.on('error', reject).end(body, onSent)
  }).finally(() => agent.destroy())
}

function resultOf(response: Response, url: URL): DeliveryResult {
  const { status } = response
  if (status >= 200 && status < 300) return { type: 'sent' }
  const json = jsonOf(response.body)
  const detail = status < 400 ? 'a redirect; add the target again with its new URL' : detailOf(response.body, json, url)
  const reason = `it answered ${status}${detail === '' ? '' : ` (${detail})`}`
  if (status === 408 || status === 429 || status >= 500)
    return { type: 'failed', reason, retryAfterMs: retryAfterMsOf(response, json) }
  return { type: [400, 413, 422].includes(status) ? 'rejected' : 'refused', reason }
}

function jsonOf(text: string): Record<string, unknown> {
  try {
    return { ...JSON.parse(text) }
  } catch {
    return {}
  }
}

/** Slack answers with an error code, Discord with `message` and ntfy with `error`. Other servers may echo the URL. */
function detailOf(body: string, { message, error }: Record<string, unknown>, url: URL): string {
  const text = [message, error, body.trim()].find(each => typeof each === 'string') as string
  const parts = `${url.username} ${url.password} ${url.pathname} ${url.search}`
    .split(/[^\w-]+/)
    .filter(part => part.length > 2)
  const isSafe = text.length <= MAX_QUOTED && /^[\w .,:'-]*$/.test(text) && !parts.some(part => text.includes(part))
  return isSafe ? text : ''
}

/** `Retry-After` is seconds or a date. Discord also gives fractions of a second in the body. */
function retryAfterMsOf({ headers }: Response, { retry_after: exact }: Record<string, unknown>): number {
  const header = headers['retry-after'] ?? ''
  const waits = [Number(header) * 1000, /GMT$/.test(header) ? Date.parse(header) - Date.now() : 0, Number(exact) * 1000]
  return Math.max(0, ...waits.filter(Number.isFinite))
}

import http, { type IncomingMessage } from 'node:http'
import https from 'node:https'
import { FleetError } from '../../../../protocol/index.ts'

const IDLE_TIMEOUT_MS = 30_000
const MAX_REDIRECTS = 5
const MAX_ANSWER_BYTES = 256 * 1024

export interface RegistryRequest {
  readonly accept?: string | undefined
  readonly authorization?: string | undefined
  /** Makes it a POST. */
  readonly form?: URLSearchParams
}

export interface Response {
  readonly status: number
  /** After redirects. */
  readonly url: URL
  readonly body: IncomingMessage
}

export const isLoopback = ({ hostname }: URL): boolean => /^(localhost|127(\.\d+){3}|\[::1\])$/.test(hostname)

/** Plain HTTP stays on this machine, and a registry elsewhere cannot send us to a service on this machine. */
export function assertAllowed(url: URL, registry: URL): void {
  if (isLoopback(url) ? isLoopback(registry) && /^https?:$/.test(url.protocol) : url.protocol === 'https:') return
  const why = isLoopback(url) ? 'is on this machine' : 'is not HTTPS'
  throw new FleetError('refused', `the registry points to ${url.protocol}//${url.host}, which ${why}`)
}

/** Follows redirects. Credentials go only to the origin that they were meant for. */
export async function request(
  first: URL,
  options: RegistryRequest,
  registry: URL,
  signal: AbortSignal,
): Promise<Response> {
  let url = first
  for (let redirects = 0; redirects <= MAX_REDIRECTS; redirects++) {
    assertAllowed(url, registry)
    const body = await send(url, url.origin === first.origin ? options : { accept: options.accept }, signal)
    const status = body.statusCode ?? 0
    const { location } = body.headers
    if (status < 300 || status > 399 || location === undefined) return { status, url, body }
    body.destroy()
    url = new URL(location, url)
  }
  throw new FleetError('unavailable', `${first.host} redirects more than ${MAX_REDIRECTS} times`)
}

function send(
  url: URL,
  { accept, authorization, form }: RegistryRequest,
  signal: AbortSignal,
): Promise<IncomingMessage> {
  const headers = {
    'user-agent': 'fleetctl',
    ...(accept && { accept }),
    ...(authorization && { authorization }),
    ...(form && { 'content-type': 'application/x-www-form-urlencoded' }),
  }
  const options = { method: form ? 'POST' : 'GET', headers, signal, agent: false, timeout: IDLE_TIMEOUT_MS }
  return new Promise((resolve, reject) => {
    const sent = (url.protocol === 'https:' ? https : http).request(url, options, resolve)
    sent.on('timeout', () => sent.destroy(new Error(`no answer for ${IDLE_TIMEOUT_MS / 1000} s`)))
    sent.on('error', (error: NodeJS.ErrnoException) => reject(unreachable(url, error)))
    sent.end(form?.toString())
  })
}

function unreachable({ host }: URL, cause: NodeJS.ErrnoException): FleetError {
  const reason =
    cause.code === 'EPROTO'
      ? 'it does not speak HTTPS, and plain HTTP is for loopback addresses only'
      : /CERT|SIGNATURE/.test(cause.code ?? '')
        ? `${cause.message}; name its CA's file in NODE_EXTRA_CA_CERTS`
        : `${cause.message || cause.code}; check the registry's address and the network`
  return new FleetError('unavailable', `cannot reach ${host}: ${reason}`, { cause })
}

/** A short JSON answer, or undefined if it is anything else. */
export async function readJson({ body }: Response): Promise<unknown> {
  const pieces: Buffer[] = []
  let size = 0
  try {
    for await (const piece of body) {
      size += piece.length
      if (size > MAX_ANSWER_BYTES) return undefined
      pieces.push(piece)
    }
    return JSON.parse(Buffer.concat(pieces).toString())
  } catch {
    return undefined
  }
}

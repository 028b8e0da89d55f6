import { Agent, type Dispatcher, EnvHttpProxyAgent, Pool } from 'undici'
import { FleetError, parseJson } from '../../../../protocol/index.ts'
import { DUAL_STACK } from '../../../connection/dual-stack.ts'
import { assertUsable, isExempt, type ProxySettings, proxyIn } from './proxy.ts'
import { TransientError } from './retry.ts'

const IDLE_TIMEOUT_MS = 30_000
const MAX_REDIRECTS = 5
const MAX_ANSWER_BYTES = 256 * 1024
/**
 * The retry limit for a host that has never answered. It is low, because the host name is more likely to be mistyped
 * than the server is to be restarting.
 */
const RETRIES_FOR_STRANGERS = 2

export interface RegistryRequest {
  readonly headers?: Readonly<Record<string, string>>
  readonly authorization?: string | undefined
  /** A form body. If it is set, the request is a POST. */
  readonly form?: URLSearchParams
}

export interface Response {
  readonly status: number
  /** The final URL, after redirects. */
  readonly url: URL
  header(name: string): string | undefined
  /** The response body. Reading it throws `TransientError` if the connection breaks. */
  readonly body: AsyncIterable<Uint8Array>
  discard(): void
}

export const isLoopback = ({ hostname }: URL): boolean => /^(localhost|127(\.\d+){3}|\[::1\])$/.test(hostname)

/**
 * Throws for an unsafe URL. Plain HTTP is allowed only on loopback, and a loopback URL is allowed only if the registry
 * itself is on loopback.
 */
export function assertAllowed(url: URL, registry: URL): void {
  if (isLoopback(url) ? isLoopback(registry) && /^https?:$/.test(url.protocol) : url.protocol === 'https:') return
  const why = isLoopback(url) ? 'is a loopback address on this machine' : 'is not HTTPS'
  throw new FleetError(
    'refused',
    `the registry directed fleetctl to ${url.protocol}//${url.host}, which is not allowed because it ${why}`,
  )
}

/** Holds the connections to a registry and to its token and storage servers. Aborting `signal` closes them. */
export class HttpClient {
  private readonly proxy: ProxySettings | undefined
  private readonly direct: Dispatcher
  private proxied: Dispatcher | undefined
  private readonly answered = new Set<string>()

  constructor(
    private readonly registry: URL,
    env: NodeJS.ProcessEnv,
    private readonly signal: AbortSignal,
  ) {
    this.proxy = proxyIn(env)
    this.direct = new Agent(this.agentOptions())
  }

  /**
   * Sends a request and follows redirects manually. undici would not validate each target, and would forward the form
   * body to other origins.
   */
  async request(first: URL, options: RegistryRequest): Promise<Response> {
    let url = first
    for (let redirects = 0; redirects <= MAX_REDIRECTS; redirects++) {
      assertAllowed(url, this.registry)
      const response = await this.send(url, url.origin === first.origin ? options : { headers: options.headers ?? {} })
      const location = response.header('location')
      if (response.status < 300 || response.status > 399 || location === undefined) return response
      response.discard()
      if (!URL.canParse(location, url.href))
        throw new FleetError('unavailable', `${url.host} redirects to an invalid URL`)
      url = new URL(location, url)
    }
    throw new FleetError('unavailable', `${first.host} redirects more than ${MAX_REDIRECTS} times`)
  }

  private async send(url: URL, { headers, authorization, form }: RegistryRequest): Promise<Response> {
    const sent = this.dispatcherFor(url).request({
      origin: url.origin,
      path: url.pathname + url.search,
      method: form ? 'POST' : 'GET',
      headers: {
        'user-agent': 'fleetctl',
        ...headers,
        ...(authorization && { authorization }),
        ...(form && { 'content-type': 'application/x-www-form-urlencoded' }),
      },
      body: form?.toString() ?? null,
      signal: this.signal,
    })
    const answer = await sent.catch((error: Error) => Promise.reject(this.unreachable(url, error)))
    this.answered.add(url.host)
    // Prevent an unhandled error event. The caller gets the error when it reads the body.
    answer.body.on('error', () => undefined)
    return {
      status: answer.statusCode,
      url,
      header: name => [answer.headers[name]].flat().join(', ') || undefined,
      body: bodyOf(url, answer.body),
      discard: () => void answer.body.destroy(),
    }
  }

  private agentOptions() {
    const connect = { ...DUAL_STACK, timeout: IDLE_TIMEOUT_MS, signal: this.signal }
    return { connect, headersTimeout: IDLE_TIMEOUT_MS, bodyTimeout: IDLE_TIMEOUT_MS }
  }

  /** Returns the proxy to use for a URL, if any. As in Docker, loopback addresses are never proxied. */
  private proxyFor(url: URL): ProxySettings | undefined {
    return this.proxy === undefined || isLoopback(url) || isExempt(url, this.proxy) ? undefined : this.proxy
  }

  private dispatcherFor(url: URL): Dispatcher {
    const proxy = this.proxyFor(url)
    if (proxy === undefined) return this.direct
    assertUsable(proxy)
    const options = this.agentOptions()
    this.proxied ??= new EnvHttpProxyAgent({
      ...options,
      httpProxy: '',
      httpsProxy: proxy.url,
      noProxy: proxy.noProxy,
      proxyTls: options.connect,
      clientFactory: (origin, given) => new Pool(origin, { ...given, headersTimeout: IDLE_TIMEOUT_MS }),
    })
    return this.proxied
  }

  private unreachable(url: URL, cause: NodeJS.ErrnoException): Error {
    const { code = '' } = cause
    const problem = `cannot reach ${url.host}`
    const final = (why: string): Error => new FleetError('unavailable', `${problem}: ${why}`, { cause })
    const variable = this.proxyFor(url)?.variable
    const route = variable === undefined ? ' and the network' : `, ${variable} and NO_PROXY`
    const remedy = `check the registry's address${route}`
    // Parse the proxy's HTTP status from the error message, because undici has no field for it.
    const refusal = /^Proxy response \((4\d\d)\)/.exec(cause.message)?.[1]
    if (refusal === '407')
      return final(`the proxy requires authentication (407); add USER:PASSWORD@ to the URL in ${variable}`)
    if (refusal !== undefined && refusal !== '429') return final(`the proxy answered ${refusal}; ${remedy}`)
    if (isNotTls(code))
      return final('the server does not speak HTTPS, and plain HTTP is allowed for loopback addresses only')
    if (/CERT|SIGNATURE|PRX_TLS/.test(code)) return final(`${cause.message}; set NODE_EXTRA_CA_CERTS to the CA file`)
    if (code === 'ENOTFOUND') return final(`${cause.message}; ${remedy}`)
    const maxRetries = this.answered.has(url.host) ? undefined : RETRIES_FOR_STRANGERS
    return new TransientError(`${problem}: ${cause.message.trim() || code}`, { remedy, maxRetries, cause })
  }
}

export const isNotTls = (code: string): boolean =>
  ['EPROTO', 'ERR_SSL_WRONG_VERSION_NUMBER', 'ERR_SSL_PACKET_LENGTH_TOO_LONG'].includes(code)

export const brokeOff = ({ host }: URL, why: string): TransientError =>
  new TransientError(`a download from ${host} was interrupted (${why})`, { remedy: 'check the network, and try again' })

async function* bodyOf(url: URL, body: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
  try {
    yield* body
  } catch (error) {
    throw brokeOff(url, (error as Error).message)
  }
}

/** Parses a response body as JSON. Returns undefined if the body is too large or is not JSON. */
export async function readJson({ body }: Response): Promise<unknown> {
  const pieces: Uint8Array[] = []
  let size = 0
  for await (const piece of body) {
    size += piece.byteLength
    if (size > MAX_ANSWER_BYTES) return undefined
    pieces.push(piece)
  }
  return parseJson(Buffer.concat(pieces).toString())
}

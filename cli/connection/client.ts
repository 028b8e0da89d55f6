import { type IncomingMessage, request as startRequest } from 'node:http'
import { connect } from 'node:net'
import type { Duplex, Readable } from 'node:stream'
import type { TLSSocket } from 'node:tls'
import type { Call, DownloadName, PlainName, Problem, Result, StreamName, Update } from '../../protocol/api/index.ts'
import { eventsOf } from '../../protocol/api/server-events.ts'
import { type ErrorCode, FleetError } from '../../protocol/errors.ts'
import { splitHostPort } from '../../protocol/input/address.ts'
import { plainFingerprint, readToken } from './credentials.ts'
import { DUAL_STACK } from './dual-stack.ts'
import type { SshOptions, Tunnel } from './ssh/index.ts'
import type { TlsTarget } from './tls.ts'

/**
 * A client for the daemon's API. It always fails with a `FleetError`: either the error that the daemon returned, or one
 * with the code `unavailable` or `timeout`.
 */
export interface ApiClient {
  readonly address: string
  call<N extends PlainName>(name: N, ...input: CallArgs<N>): Promise<Result<N>>
  /** Resolves with the stream's result. Throws `unavailable` if the daemon stops first. */
  stream<N extends FiniteName>(name: N, input: Call<N>, onUpdate: (update: Update<N>) => void): Promise<Result<N>>
  /**
   * Yields a stream's updates until the caller stops reading or the daemon ends the stream. Throws if the `until`
   * signal is aborted.
   */
  updates<N extends StreamName>(name: N, input: Call<N>, until?: AbortSignal): AsyncGenerator<Update<N>>
  /**
   * Starts a download and returns its `size` and content. Reading the content throws `unavailable` if the daemon sends
   * fewer than `size` bytes.
   */
  download<N extends DownloadName>(
    name: N,
    input: Call<N>,
  ): Promise<{ readonly size: number | undefined; readonly bytes: AsyncIterable<Uint8Array> }>
  /** Opens a two-way stream to a host through the daemon, for one `fleetctl run` session. */
  tunnel(node: string): Promise<Duplex>
}

/** The names of the streaming routes that finish with a result instead of running indefinitely. */
type FiniteName = { [N in StreamName]: undefined extends Result<N> ? never : N }[StreamName]
type CallArgs<N extends PlainName> = keyof Call<N> extends never ? [] : [input: Call<N>]
interface Parts {
  readonly params?: Readonly<Record<string, string>>
  readonly query?: Readonly<Record<string, string | readonly string[] | undefined>>
  readonly body?: unknown
}

/** A daemon's address, and the credentials with which the client and the daemon authenticate each other. */
export interface ApiEndpoint {
  /** `unix:PATH`, `HOST:PORT`, `https://HOST:PORT` or `ssh://USER@HOST`. */
  readonly address: string
  /** The file with the API token. It is used only with `https`, so that the token is never sent in the clear. */
  readonly tokenFile?: string | undefined
  readonly fingerprint?: string | undefined
}

/** Makes the Authorization header for one connection. */
export type Prover = (socket: TLSSocket) => string

export interface ClientInit {
  readonly endpoint: ApiEndpoint
  /**
   * Loads the user's key, and returns a function that builds Authorization headers with it. Used for TLS connections if
   * there is no token file. Resolves to undefined if the user has no key.
   */
  readonly prover?: () => Promise<Prover | undefined>
  /** Time limit for one response, in milliseconds. */
  readonly timeout: number
  /** Aborts all requests in flight. */
  readonly signal: AbortSignal
  /** Called when a long-running request starts. The function that it returns is called when the request ends. */
  readonly onLongCall?: (activity: string) => () => void
  readonly ssh?: Omit<SshOptions, 'signal'>
}

export interface OwnedClient extends ApiClient {
  /** Asks for the daemon's info, with its own time limit. */
  probe(timeoutMs: number): Promise<Result<'GET /v1/info'>>
  /** Ends the SSH connection, if there is one. */
  close(): Promise<void>
}

/** The routes that have no timeout because their duration depends on data size, each with its progress label. */
const LONG_CALLS: Partial<Record<PlainName, string>> = {
  'GET /v1/images/:ref/diff': 'comparing the images',
  'POST /v1/images/:ref/remove': 'removing the image',
  'POST /v1/images/gc': 'collecting unused images',
  'POST /v1/stacks': 'submitting the plans',
  'POST /v1/stacks/:group/placement': 'choosing hosts',
  'POST /v1/drift': 'scanning for drift',
  'GET /v1/audit/verify': 'verifying the audit log',
}

/** The maximum size of a response body. For scale, a list of 4,000 members is about 4 MiB. */
const MAX_RESPONSE_BYTES = 64 * 1024 * 1024

/** How long a daemon may take to reach the other end of a tunnel. */
const DIAL_MS = 10_000

/** Idle time before TCP keep-alive probes start. Ten unanswered probes, a second apart, close the connection. */
const KEEP_ALIVE_MS = 15_000

export function createClient({ endpoint, prover, timeout, signal, onLongCall, ssh }: ClientInit): OwnedClient {
  const { address } = endpoint
  const where = target(endpoint)
  let credential: Promise<Prover | undefined> | undefined
  const loadCredential = async (): Promise<Prover | undefined> => {
    if (endpoint.tokenFile === undefined) return prover?.()
    const token = await readToken(endpoint.tokenFile)
    return () => `Bearer ${token}`
  }

  let tunnel: Promise<Tunnel> | undefined
  const loadTunnel = (): Promise<Tunnel> =>
    (tunnel ??= import('./ssh/index.ts').then(({ createTunnel, parseSshTarget }) =>
      createTunnel(parseSshTarget(address), { ...ssh, signal }),
    ))
  const dial = async (stop: AbortSignal): Promise<Duplex> => {
    if (where === SSH) return (await loadTunnel()).connect(stop)
    const socket = isTls(where)
      ? await (await import('./tls.ts')).connectTls(where, stop)
      : connect({ ...where, ...DUAL_STACK })
    // Without keep-alive, a stream from a host that vanished would hang forever.
    return socket.setKeepAlive(true, KEEP_ALIVE_MS)
  }

  const send = async (
    name: string,
    parts: Parts,
    timeoutMs: number | undefined,
    until = signal,
  ): Promise<IncomingMessage> => {
    signal.throwIfAborted()
    if (isTls(where)) credential ??= loadCredential()
    const authorize = await credential
    if (where === SSH) await (await loadTunnel()).open()
    const limit = timeoutMs === undefined ? UNLIMITED : limitOf(timeoutMs, address)
    const stop = AbortSignal.any([signal, until, ...limit.signals])
    const [method, path] = name.split(' ') as [string, string]
    const body = parts.body === undefined || parts.body instanceof Uint8Array ? parts.body : JSON.stringify(parts.body)
    const type = typeof body === 'string' ? 'application/json' : 'application/octet-stream'
    try {
      const socket = await dial(stop)
      return await new Promise((done, fail) => {
        const request = startRequest({
          // Use one connection per request, without an HTTP agent, since most commands make only one or two requests.
          createConnection: () => socket,
          method,
          path: fill(path, parts),
          headers: {
            ...(isTls(where) ? { host: address.slice(HTTPS.length) } : {}),
            ...(authorize === undefined ? {} : { authorization: authorize(socket as TLSSocket) }),
            // Send the client's timeout (RFC 7240), so that the daemon can explain a delay before the client gives up.
            ...(timeoutMs === undefined ? {} : { prefer: `wait=${Math.max(1, Math.ceil(timeoutMs / 1_000))}` }),
            ...(body === undefined ? {} : { 'content-type': type, 'content-length': Buffer.byteLength(body) }),
          },
        })
        const onAbort = (): void => void request.destroy(stop.reason as Error)
        stop.addEventListener('abort', onAbort, { once: true })
        request.once('close', () => {
          limit.release()
          stop.removeEventListener('abort', onAbort)
        })
        request.once('error', fail)
        request.once('response', response => {
          // The timeout covers the response body too.
          stop.addEventListener('abort', () => response.destroy(stop.reason as Error), { once: true })
          done(response)
        })
        request.once('connect', (response, stream, head) => {
          if (head.byteLength > 0) stream.unshift(head)
          done(response)
        })
        // `end(body)` adds an empty write, which fails with EPIPE if the daemon has already answered and closed.
        if (body === undefined) request.end()
        else request.write(body, () => request.end())
      })
    } catch (error) {
      limit.release()
      throw unreachable(error as Error, address)
    }
  }

  const ask = async <N extends PlainName>(name: N, parts: Parts, timeoutMs: number | undefined): Promise<Result<N>> => {
    const response = await send(name, parts, timeoutMs)
    const answer = jsonOf(await textOf(response, address), address)
    if (response.statusCode !== 200) throw problemError(answer, response, address)
    return answer as Result<N>
  }

  return {
    address,
    probe: timeoutMs => ask('GET /v1/info', {}, timeoutMs),
    close: async () => (await tunnel?.catch(() => undefined))?.close(),
    async call<N extends PlainName>(name: N, ...input: CallArgs<N>) {
      const activity = LONG_CALLS[name]
      const onEnd = activity === undefined ? undefined : onLongCall?.(activity)
      try {
        return await ask(name, input[0] ?? {}, activity === undefined ? timeout : undefined)
      } finally {
        onEnd?.()
      }
    },
    async stream<N extends FiniteName>(name: N, input: Call<N>, onUpdate: (update: Update<N>) => void) {
      for await (const { event, value } of events(name, input)) {
        if (event === 'update') onUpdate(value as Update<N>)
        else if (event === 'result') return value as Result<N>
      }
      throw new FleetError(
        'unavailable',
        `the daemon at ${address} stopped before it completed the request; run the command again`,
      )
    },
    async *updates<N extends StreamName>(name: N, input: Call<N>, until?: AbortSignal) {
      for await (const { event, value } of events(name, input, until)) if (event === 'update') yield value as Update<N>
    },
    async tunnel(node) {
      const response = await send('CONNECT /v1/run/:node', { params: { node } }, timeout + DIAL_MS)
      if (response.statusCode === 200) return response.socket
      throw problemError(jsonOf(await textOf(response.socket, address), address), response, address)
    },
    async download(name, input) {
      const response = await send(name, input as Parts, undefined)
      if (response.statusCode !== 200)
        throw problemError(jsonOf(await textOf(response, address), address), response, address)
      const length = response.headers['content-length']
      const size = length === undefined ? undefined : Number(length)
      return { size, bytes: bytesOf(response, size) }
    },
  }

  async function* bytesOf(response: IncomingMessage, size: number | undefined): AsyncGenerator<Uint8Array> {
    let received = 0
    try {
      for await (const piece of response as AsyncIterable<Buffer>) {
        received += piece.byteLength
        yield piece
      }
    } catch (error) {
      if (signal.aborted) throw error
    }
    if (size === undefined ? !response.complete : received < size)
      throw new FleetError(
        'unavailable',
        `the download from the daemon at ${address} stopped after ${received}${size === undefined ? '' : ` of ${size}`} bytes; see the daemon's log for the cause`,
      )
  }

  async function* events(
    name: string,
    input: Parts,
    until?: AbortSignal,
  ): AsyncGenerator<{ event: string; value: unknown }> {
    const response = await send(name, input, undefined, until)
    if (response.statusCode !== 200)
      throw problemError(jsonOf(await textOf(response, address), address), response, address)
    try {
      for await (const { event, data } of eventsOf(response)) {
        const value = jsonOf(data, address)
        if (event === 'problem') throw problemError(value, response, address)
        yield { event, value }
      }
    } catch (error) {
      throw unreachable(error as Error, address)
    }
  }
}

const HTTPS = 'https://'
const SSH = 'ssh://'
type Target = typeof SSH | { path: string } | { host: string; port: number } | TlsTarget
const isTls = (where: Target): where is TlsTarget => where !== SSH && 'address' in where

/** Throws `bad-input` for an invalid address or fingerprint, without connecting. */
export async function assertEndpoint(endpoint: ApiEndpoint): Promise<void> {
  if (target(endpoint) === SSH) (await import('./ssh/index.ts')).parseSshTarget(endpoint.address)
}

function target({ address, fingerprint }: ApiEndpoint): Target {
  if (address.startsWith('unix:')) return { path: address.slice('unix:'.length) }
  if (address.startsWith(SSH)) return SSH
  const secure = address.startsWith(HTTPS)
  const where = splitHostPort(secure ? address.slice(HTTPS.length) : address)
  if (where === undefined || where.host.includes('/'))
    throw new FleetError(
      'bad-input',
      `--api ${JSON.stringify(address)} is not an address; use unix:PATH, HOST:PORT, https://HOST:PORT or ssh://USER@HOST`,
    )
  if (!secure) return where
  const pinned = fingerprint === undefined ? undefined : plainFingerprint(fingerprint)
  if (fingerprint !== undefined && pinned === undefined)
    throw new FleetError(
      'bad-input',
      `--api-fingerprint ${JSON.stringify(fingerprint.slice(0, 120))} is invalid; expected a certificate's SHA-256, as "fleetctl info" prints it on the daemon's host`,
    )
  return { ...where, address, fingerprint: pinned }
}

function fill(path: string, { params = {}, query = {} }: Parts): string {
  const filled = path.replaceAll(/:(\w+)/g, (_, name: string) => encodeURIComponent(params[name]!))
  const search = Object.entries(query)
    .flatMap(([key, value]) => (value === undefined ? [] : [value].flat().map(item => [key, item] as const)))
    .map(([key, value]) => `${key}=${encodeURIComponent(value)}`)
    .join('&')
  return search === '' ? filled : `${filled}?${search}`
}

/** The timeout of one request. */
interface Limit {
  readonly signals: readonly AbortSignal[]
  release(): void
}
const UNLIMITED: Limit = { signals: [], release: () => undefined }

function limitOf(timeoutMs: number, address: string): Limit {
  const over = new AbortController()
  const timer = setTimeout(
    () =>
      over.abort(
        new FleetError(
          'timeout',
          `the daemon at ${address} did not answer within ${timeoutMs / 1000} s; raise --timeout`,
        ),
      ),
    timeoutMs,
  )
  return { signals: [over.signal], release: () => clearTimeout(timer) }
}

function unreachable(error: Error, address: string): Error {
  if (error instanceof FleetError) return error
  const { code } = error as NodeJS.ErrnoException
  if (code === 'EACCES' || code === 'EPERM') {
    return new FleetError(
      'unavailable',
      `no permission to use ${address}; run fleetctl as root, or as the user that runs fleetd`,
      { cause: error, detail: { forbidden: true } },
    )
  }
  if (code === 'ECONNREFUSED' || code === 'ENOENT' || code === 'ENOTDIR') {
    const remedy = address.startsWith(SSH)
      ? 'start the daemon on that host with "systemctl start fleetd", or add the path of its socket to the address'
      : 'start one with "fleetd" (in a checkout: npm start), or select a different daemon with --api'
    return new FleetError('unavailable', `no daemon answers at ${address}; ${remedy}`, {
      cause: error,
      detail: { absent: address.startsWith('unix:'), stopped: true },
    })
  }
  const plain = !['unix:', HTTPS, SSH].some(scheme => address.startsWith(scheme))
  const hint = plain && code === 'ECONNRESET' ? `; if the daemon uses TLS, use --api ${HTTPS}${address}` : ''
  // The error for a name with several addresses has no message of its own.
  const why = error instanceof AggregateError ? error.errors.map(each => each.message).join(', ') : error.message
  return new FleetError('unavailable', `the daemon at ${address} cannot be reached: ${why}${hint}`, {
    cause: error,
  })
}

async function textOf(response: Readable, address: string): Promise<string> {
  const parts: Buffer[] = []
  let size = 0
  try {
    for await (const part of response as AsyncIterable<Buffer>) {
      size += part.byteLength
      if (size > MAX_RESPONSE_BYTES)
        throw new FleetError('too-large', `the response from ${address} exceeds ${MAX_RESPONSE_BYTES} bytes`)
      parts.push(part)
    }
  } catch (error) {
    throw unreachable(error as Error, address)
  }
  return Buffer.concat(parts).toString()
}

function jsonOf(text: string, address: string): unknown {
  try {
    return JSON.parse(text)
  } catch (cause) {
    throw notFleetd(address, cause)
  }
}

const notFleetd = (address: string, cause?: unknown): FleetError =>
  new FleetError(
    'unavailable',
    `the server at ${address} is not a fleetd daemon, or is incompatible with this fleetctl`,
    { cause },
  )

function problemError(answer: unknown, response: IncomingMessage, address: string): FleetError {
  const problem = (answer ?? {}) as Partial<Problem>
  if (typeof problem.code !== 'string' || typeof problem.detail !== 'string')
    return notFleetd(address, new Error(`HTTP ${response.statusCode}`))
  // Drop the `body.` or `query.` prefix, which means nothing to a user who passed a flag.
  const message = problem.detail.replace(/^(?:body|query|params)\.(?=[\w.]+: )/, '')
  return new FleetError(problem.code as ErrorCode, message, { detail: problem.particulars ?? {} })
}

import * as z from 'zod'
import { FleetError } from '../../../../protocol/index.ts'
import { findLogin, type Login } from './credentials.ts'
import { HttpClient, isLoopback, isNotTls, type RegistryRequest, type Response, readJson } from './http.ts'
import { DOCKER_HUB, type Reference } from './reference.ts'
import { isTransientStatus, retryAfterMs, TransientError } from './retry.ts'

const token = z
  .string()
  .regex(/^[!-~]*$/)
  .optional()
const tokenSchema = z.object({ token, access_token: token })
const errorsSchema = z.object({ errors: z.array(z.object({ message: z.string() })) })

type Headers = Record<string, string>

/** Sends requests to one repository, and authenticates when the registry asks for it. */
export class Session {
  private readonly http: HttpClient
  private base: URL
  private hasAnswered = false
  private authorization: string | undefined
  private login: Login | undefined

  constructor(
    private readonly reference: Reference,
    private readonly env: NodeJS.ProcessEnv,
    signal: AbortSignal,
  ) {
    this.base = this.baseFor('https')
    this.http = new HttpClient(this.base, env, signal)
  }

  /** Sends a GET request without retrying. Throws `TransientError` if a retry may succeed. */
  async get(path: string, headers: Headers): Promise<Response> {
    let response = await (this.hasAnswered ? this.send(this.base, path, headers) : this.sendFirst(path, headers))
    // On a 401, authenticate, or renew the expired token. Ignore a 401 from another origin that the registry redirected
    // to.
    if (response.status === 401 && response.url.origin === this.base.origin) {
      response.discard()
      this.authorization = await this.authorize(response.header('www-authenticate') ?? '')
      response = await this.send(this.base, path, headers)
    }
    const expected = headers.range === undefined ? [200] : [200, 206, 416]
    if (!expected.includes(response.status)) throw await this.refusal(response, path)
    return response
  }

  private baseFor(scheme: string): URL {
    const { registry, repository } = this.reference
    return new URL(`${scheme}://${registry === DOCKER_HUB ? 'registry-1.docker.io' : registry}/v2/${repository}/`)
  }

  private async send(base: URL, path: string, headers: Headers): Promise<Response> {
    const response = await this.http.request(new URL(path, base), { headers, authorization: this.authorization })
    this.base = base
    this.hasAnswered = true
    return response
  }

  /**
   * Sends the first request over HTTPS, falling back to plain HTTP for a loopback registry. Later requests use the
   * scheme that worked.
   */
  private sendFirst(path: string, headers: Headers): Promise<Response> {
    return this.send(this.base, path, headers).catch((error: Error) => {
      const { code = '' } = (error.cause ?? {}) as NodeJS.ErrnoException
      const mayBePlain = isNotTls(code) || code === 'ECONNRESET' || code === 'ECONNREFUSED'
      if (!mayBePlain || !isLoopback(this.base)) throw error
      return this.send(this.baseFor('http'), path, headers)
    })
  }

  private async authorize(challenge: string): Promise<string | undefined> {
    if (this.login?.credentials === undefined) this.login = await findLogin(this.reference, this.env)
    const { credentials } = this.login
    const basic = credentials && 'basic' in credentials ? `Basic ${credentials.basic}` : undefined
    if (!/^bearer\s/i.test(challenge)) return basic
    const parameter = (name: string): string | undefined =>
      new RegExp(`[\\s,]${name}=(?:"([^"]*)"|([^\\s,]+))`, 'i').exec(challenge)?.slice(1).join('')
    const realm = parameter('realm') ?? ''
    if (!URL.canParse(realm))
      throw new FleetError('unavailable', 'the registry requires a token, but gives no valid URL for its token server')
    const url = new URL(realm)
    const service = parameter('service')
    const query = { ...(service && { service }), scope: `repository:${this.reference.repository}:pull` }
    let options: RegistryRequest = { authorization: basic }
    if (credentials && 'refreshToken' in credentials) {
      const grant = { grant_type: 'refresh_token', refresh_token: credentials.refreshToken, client_id: 'fleetctl' }
      options = { form: new URLSearchParams({ ...query, ...grant }) }
    } else for (const [name, value] of Object.entries(query)) url.searchParams.set(name, value)
    const response = await this.http.request(url, options)
    if (response.status !== 200) throw await this.refusal(response, 'a token')
    const answer = tokenSchema.safeParse(await readJson(response)).data
    const bearer = answer?.token || answer?.access_token
    if (!bearer)
      throw new FleetError(
        'unavailable',
        `cannot log in to the registry: its token server ${url.host} answered without a token`,
      )
    return `Bearer ${bearer}`
  }

  private async refusal(response: Response, what: string): Promise<Error> {
    const { status, url } = response
    const message = errorsSchema.safeParse(await readJson(response).catch(() => undefined)).data?.errors[0]?.message
    const detail = message === undefined ? '' : ` (${message.replaceAll(/[^ -~]/g, ' ').slice(0, 200)})`
    const { credentials, problem } = this.login ?? {}
    // Without a login, some registries deny that a private image exists, and most have a lower rate limit.
    const isForLackOfLogin = problem !== undefined && [401, 403, 404, 429].includes(status)
    const answer = `${url.host} answered ${status}${detail} for ${what}${isForLackOfLogin ? `, and ${problem}` : ''}`
    const login = `"docker login ${this.reference.registry}" or "podman login"`
    if (status === 404) return new FleetError('not-found', `${answer}; check the image's name and tag`)
    if (isTransientStatus(status))
      return new TransientError(answer, {
        remedy: status === 429 ? `wait, or raise the rate limit by logging in with ${login}` : 'try again later',
        retryAfterMs: retryAfterMs(response.header('retry-after'), Date.now()),
      })
    if (status !== 401 && status !== 403) return new FleetError('unavailable', `${answer}; try again later`)
    if (isForLackOfLogin) return new FleetError('unauthorized', `${answer}; fix that, and try again`)
    const why = credentials === undefined ? 'no credentials are stored' : 'the stored credentials were refused'
    return new FleetError('unauthorized', `${answer}, and ${why}; check the image's name, or run ${login}`)
  }
}

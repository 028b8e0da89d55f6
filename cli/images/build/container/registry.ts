import * as z from 'zod'
import { FleetError } from '../../../../protocol/index.ts'
import type { ContentBlob } from '../content.ts'
import { type BlobStore, MAX_DOCUMENT_BYTES } from './blobs.ts'
import { type Credentials, findCredentials } from './credentials.ts'
import { isLoopback, type RegistryRequest, type Response, readJson, request } from './http.ts'
import { type BlobDescriptor, type ContainerOrigin, MEDIA_TYPE } from './image.ts'
import { DOCKER_HUB, parseReference, type Reference } from './reference.ts'

const MANIFEST_TYPES = [MEDIA_TYPE.index, MEDIA_TYPE.manifest, MEDIA_TYPE.dockerList, MEDIA_TYPE.dockerManifest].join()

const token = z
  .string()
  .regex(/^[!-~]*$/)
  .optional()
const tokenSchema = z.object({ token, access_token: token })
const errorsSchema = z.object({ errors: z.array(z.object({ message: z.string() })) })

/** Pulls with the OCI distribution protocol. */
export async function openRegistry(
  location: string,
  store: BlobStore,
  env: NodeJS.ProcessEnv,
  interrupted: AbortSignal,
): Promise<ContainerOrigin> {
  const reference = parseReference(location)
  const failed = new AbortController()
  const session = new Session(reference, env, AbortSignal.any([interrupted, failed.signal]))

  async function download(kind: 'manifests' | 'blobs', version: string, maxBytes: number): Promise<ContentBlob> {
    const { body } = await session.get(`${kind}/${version}`, kind === 'manifests' ? MANIFEST_TYPES : undefined)
    const blob = await store.add(body, maxBytes).catch((error: Error) => {
      if (error instanceof FleetError) throw error
      throw new FleetError('unavailable', `the download of ${version} broke off (${error.message}); try again`)
    })
    const expected = version.startsWith('sha256:') ? version : String(body.headers['docker-content-digest'])
    if (expected.startsWith('sha256:') && expected !== `sha256:${blob.digest}`)
      throw new FleetError('corrupt', `what the registry sent for ${version} does not match its digest`)
    return blob
  }

  async function fetch({ digest, size }: BlobDescriptor, kind: 'manifests' | 'blobs'): Promise<ContentBlob> {
    try {
      const maxBytes = kind === 'manifests' ? Math.min(size, MAX_DOCUMENT_BYTES) : size
      const blob = store.get(digest) ?? (await download(kind, digest, maxBytes))
      if (blob.size !== size) throw new FleetError('corrupt', `${digest} does not have the size that the image states`)
      return blob
    } catch (error) {
      // Ends the other downloads, after this error has been reported.
      setImmediate(() => failed.abort())
      throw error
    }
  }

  return { root: await download('manifests', reference.version, MAX_DOCUMENT_BYTES), has: () => true, fetch }
}

/** Requests to one repository, with the authorization that its registry asks for. */
class Session {
  private readonly base: URL
  private authorization: string | undefined
  private credentials: Credentials | undefined

  constructor(
    private readonly reference: Reference,
    private readonly env: NodeJS.ProcessEnv,
    private readonly signal: AbortSignal,
  ) {
    this.base = this.baseFor('https')
  }

  async get(path: string, accept: string | undefined): Promise<Response> {
    let response = await this.send(path, accept)
    // Also for a token that expired during a long pull. A host that we were redirected to cannot ask for credentials.
    if (response.status === 401 && response.url.origin === this.base.origin) {
      response.body.destroy()
      this.authorization = await this.authorize(response.body.headers['www-authenticate'] ?? '')
      response = await this.send(path, accept)
    }
    if (response.status !== 200) throw await this.refusal(response, path)
    return response
  }

  private baseFor(scheme: string): URL {
    const { registry, repository } = this.reference
    return new URL(`${scheme}://${registry === DOCKER_HUB ? 'registry-1.docker.io' : registry}/v2/${repository}/`)
  }

  private async send(path: string, accept: string | undefined): Promise<Response> {
    try {
      const options = { accept, authorization: this.authorization }
      return await request(new URL(path, this.base), options, this.base, this.signal)
    } catch (error) {
      const { code = '' } = ((error as Error).cause ?? {}) as NodeJS.ErrnoException
      const mayBePlain = ['EPROTO', 'ECONNRESET', 'ECONNREFUSED'].includes(code) && this.authorization === undefined
      if (!mayBePlain || this.base.protocol === 'http:' || !isLoopback(this.base)) throw error
      this.base.href = this.baseFor('http').href
      return this.send(path, accept)
    }
  }

  private async authorize(challenge: string): Promise<string | undefined> {
    this.credentials ??= await findCredentials(this.reference, this.env)
    const { credentials } = this
    const basic = credentials && 'basic' in credentials ? `Basic ${credentials.basic}` : undefined
    if (!/^bearer\s/i.test(challenge)) return basic
    const parameter = (name: string): string | undefined =>
      new RegExp(`[\\s,]${name}=(?:"([^"]*)"|([^\\s,]+))`, 'i').exec(challenge)?.slice(1).join('')
    const realm = parameter('realm') ?? ''
    if (!URL.canParse(realm)) throw new FleetError('unavailable', 'the registry asks for a token and names no server')
    const url = new URL(realm)
    const service = parameter('service')
    const query = { ...(service && { service }), scope: `repository:${this.reference.repository}:pull` }
    let options: RegistryRequest = { authorization: basic }
    if (credentials && 'refreshToken' in credentials) {
      const grant = { grant_type: 'refresh_token', refresh_token: credentials.refreshToken, client_id: 'fleetctl' }
      options = { form: new URLSearchParams({ ...query, ...grant }) }
    } else for (const [name, value] of Object.entries(query)) url.searchParams.set(name, value)
    const response = await request(url, options, this.base, this.signal)
    if (response.status !== 200) throw await this.refusal(response, 'a token')
    const answer = tokenSchema.safeParse(await readJson(response)).data
    const bearer = answer?.token || answer?.access_token
    if (!bearer) throw new FleetError('unavailable', `${url.host} answered without a token`)
    return `Bearer ${bearer}`
  }

  private async refusal(response: Response, what: string): Promise<FleetError> {
    const { status, url } = response
    const message = errorsSchema.safeParse(await readJson(response)).data?.errors[0]?.message
    const detail = message === undefined ? '' : ` (${message.replaceAll(/[^ -~]/g, ' ').slice(0, 200)})`
    const answer = `${url.host} answered ${status}${detail} for ${what}`
    const login = `"docker login ${this.reference.registry}" or "podman login"`
    if (status === 404) return new FleetError('not-found', `${answer}; check the image's name and tag`)
    if (status === 429) return new FleetError('unavailable', `${answer}; wait, or raise the limit with ${login}`)
    if (status !== 401 && status !== 403) return new FleetError('unavailable', `${answer}; try again later`)
    const why = this.credentials === undefined ? 'no credentials are stored' : 'the stored credentials were refused'
    return new FleetError('unauthorized', `${answer}, and ${why}; check the image's name, or run ${login}`)
  }
}

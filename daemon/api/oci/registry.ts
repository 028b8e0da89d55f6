import { createServer, type Server } from 'node:http'
import { join } from 'node:path'
import type { FastifyInstance, FastifyReply, FastifyRequest } from 'fastify'
import type { Logger } from 'pino'
import type { NodeId } from '../../../protocol/index.ts'
import type { ImageStore } from '../../../rollout/index.ts'
import { connectionLimit } from '../../base/descriptors.ts'
import { createSerialQueue } from '../../base/serial-queue.ts'
import type { Images } from '../../images/index.ts'
import type { Pushes } from '../../images/tags/index.ts'
import { assertNotFromAPage, listen, loadFastify } from '../http/index.ts'
import { BlobWriter } from './blob-writer.ts'
import { bodyOf, OciError, toOciError } from './errors.ts'
import { Expiry, type ExpiryPolicy } from './expiry.ts'
import { importStagedFiles } from './legacy/staged-files.ts'
import { createLibrary } from './library.ts'
import { parseResourcePath } from './names.ts'
import { createPublisher } from './publisher.ts'
import { createPull } from './pull.ts'
import { createPush, locationOf } from './push.ts'
import { openStaging } from './staging.ts'
import { createUploads, UPLOAD_LIMITS, type UploadLimits } from './uploads.ts'

/** The limit on concurrent connections. This is ample, because each client opens only a few. */
const MAX_CONNECTIONS = 256
/** Idle connections are closed after this long. It is generous, because a request may wait for the disk or a peer. */
const IDLE_TIMEOUT_MS = 600_000
const SWEEP_INTERVAL_MS = 60_000

export interface RegistryInit {
  /** The data directory. */
  readonly directory: string
  readonly store: ImageStore
  readonly images: Images
  readonly pushes: Pushes
  readonly node: NodeId
  readonly assertMayPush: () => void
  readonly limits?: UploadLimits
  /** When to delete old untagged manifests. If unset, they stay until a client deletes them. */
  readonly expiry?: ExpiryPolicy | undefined
  readonly log: Logger
}

export interface Registry {
  /** Exposed so that tests can inject requests. */
  readonly app: FastifyInstance
  /** Listens on a loopback `HOST:PORT`, and returns the bound address. */
  listen(address: string): Promise<string>
  close(): Promise<void>
}

/** An OCI distribution-spec registry backed by the fleet's images. */
export async function createRegistry(init: RegistryInit): Promise<Registry> {
  const { node, store, images, pushes, log } = init
  const stopping = new AbortController()
  const directory = join(init.directory, 'oci')
  const staging = await openStaging(directory, store)
  const writer = new BlobWriter(store)
  const imported = importStagedFiles(directory, staging, writer, stopping.signal).catch(error =>
    log.warn({ err: error }, `cannot import the blobs in ${directory}/blobs; clients must push them again`),
  )
  const uploads = createUploads(staging, writer, locationOf, init.limits ?? UPLOAD_LIMITS)
  const library = createLibrary({ store, images, pushes, log })
  const changes = { node, pushes, inTurn: createSerialQueue(), signal: stopping.signal }
  const publisher = createPublisher({ ...changes, store, staging, library })
  const expiry = init.expiry && new Expiry({ ...init.expiry, ...changes, images, log })
  const pull = createPull({ library, staging, pushes })
  const push = createPush({ uploads, staging, library, publisher, assertMayPush: init.assertMayPush })

  const fastify = await loadFastify()
  const app = fastify({
    logger: false,
    exposeHeadRoutes: false,
    // Keep only the last value of a repeated query parameter, so that every value is a string.
    routerOptions: { maxParamLength: 2048, querystringParser: text => Object.fromEntries(new URLSearchParams(text)) },
    // A path that cannot be decoded fails before routing.
    frameworkErrors: (error, request, reply) =>
      void refuse(reply, request, new OciError(400, 'NAME_INVALID', error.message), log),
  })
  // Pass every body on as a stream, whatever its content type, so that nothing is buffered.
  app.removeAllContentTypeParsers()
  app.addContentTypeParser('*', (_request, payload, done) => done(null, payload))
  app.addHook('onRequest', async (request, reply) => {
    reply.header('docker-distribution-api-version', 'registry/2.0')
    assertNotFromAPage(request.raw)
    await imported
  })
  app.setErrorHandler((error, request, reply) => refuse(reply, request, toOciError(error), log))
  app.setNotFoundHandler((request, reply) =>
    refuse(reply, request, new OciError(404, 'UNSUPPORTED', 'unknown endpoint; the registry API is under /v2/'), log),
  )
  app.route({
    method: ['GET', 'HEAD', 'POST', 'PUT', 'PATCH', 'DELETE'],
    url: '/v2/*',
    handler: (request, reply) => answer(request, reply),
  })
  app.get('/v2', (_request, reply) => reply.send({}))

  const answer = async (request: FastifyRequest, reply: FastifyReply): Promise<FastifyReply> => {
    const [path = '', query] = request.url.split('?', 2)
    const resource = parseResourcePath(path, new URLSearchParams(query).get('ns') ?? undefined)
    const { method } = request
    const reads = method === 'GET' || method === 'HEAD'
    switch (resource.type) {
      case 'base':
        if (reads) return reply.send({})
        break
      case 'catalog':
        if (method === 'GET') return pull.catalog(request, reply)
        break
      case 'manifest':
        if (reads) return pull.manifest(request, reply, resource.repository, resource.reference)
        if (method === 'PUT')
          return push
            .manifest(request, reply, resource.repository, resource.reference)
            .finally(() => expiry?.consider(resource.repository))
        if (method === 'DELETE') return push.remove(reply, resource.repository, resource.reference)
        break
      case 'blob':
        if (reads) return pull.blob(request, reply, resource.repository, resource.digest)
        break
      case 'uploads':
        if (method === 'POST') return push.begin(request, reply, resource.repository)
        break
      case 'upload':
        if (method === 'GET') return push.status(reply, resource.repository, resource.id)
        if (method === 'PATCH') return push.append(request, reply, resource.repository, resource.id)
        if (method === 'PUT') return push.finish(request, reply, resource.repository, resource.id)
        if (method === 'DELETE') return push.cancel(reply, resource.repository, resource.id)
        break
      case 'tags':
        if (method === 'GET') return pull.tags(request, reply, resource.repository)
        break
      case 'referrers':
        if (method === 'GET') return pull.referrers(request, reply, resource.repository, resource.digest)
        break
      default:
        return resource satisfies never
    }
    throw new OciError(405, 'UNSUPPORTED', `${method} is not supported on the ${resource.type} endpoint`)
  }

  await app.ready()
  const sweeping = setInterval(() => {
    uploads.sweep(Date.now())
    expiry?.consider()
    staging.sweep(Date.now()).catch(error => log.error({ err: error }, 'failed to clean up expired registry uploads'))
  }, SWEEP_INTERVAL_MS)
  let server: Server | undefined

  return {
    app,
    async listen(address) {
      // No request timeout: an upload may take any time, and ends only if it stalls (see UPLOAD_LIMITS).
      server = createServer({ requestTimeout: 0, headersTimeout: 10_000, keepAliveTimeout: 60_000 }, app.routing)
      server.maxConnections = connectionLimit(MAX_CONNECTIONS)
      server.timeout = IDLE_TIMEOUT_MS
      const bound = await listen(server, address, { flag: '--oci' })
      server.on('error', error => log.error({ err: error }, `registry server on ${bound} failed`))
      return bound
    },
    async close() {
      stopping.abort()
      clearInterval(sweeping)
      const closed = new Promise<void>(done => (server === undefined ? done() : void server.close(() => done())))
      server?.closeAllConnections()
      await closed
      await app.close()
      await uploads.close()
      await expiry?.settled()
      await imported
      await writer.close()
    },
  }
}

function refuse(reply: FastifyReply, request: FastifyRequest, error: OciError, log: Logger): FastifyReply {
  if (error.status >= 500)
    log.error(
      { err: error.cause ?? error, url: request.url.slice(0, 200) },
      `registry request failed: ${error.message}`,
    )
  return reply
    .code(error.status)
    .removeHeader('cache-control')
    .removeHeader('etag')
    .headers({ ...error.headers, 'content-type': 'application/json' })
    .send(Buffer.from(bodyOf(error)))
}

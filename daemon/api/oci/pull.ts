import { Readable } from 'node:stream'
import type { FastifyReply, FastifyRequest } from 'fastify'
import { toFleetError } from '../../../protocol/index.ts'
import { MEDIA_TYPE } from '../../../rollout/index.ts'
import type { Pushes } from '../../images/tags/index.ts'
import { type OciDigest, parseOciDigest, pushedAs, subjectKeyOf } from './digests.ts'
import { OciError } from './errors.ts'
import type { Library } from './library.ts'
import { isReference } from './names.ts'
import { page } from './pages.ts'
import { parseRange } from './ranges.ts'
import { type Staging, sizeOf } from './staging.ts'

/** The page size for referrers. It is limited because each referrer may have to be fetched from a peer. */
const MAX_REFERRERS = 100
/** Content addressed by digest never changes, so it may be cached for a year. */
const CACHE_FOREVER = 'max-age=31536000, immutable'

export interface PullInit {
  readonly library: Library
  readonly staging: Staging
  readonly pushes: Pick<Pushes, 'of' | 'live'>
}

/** Handlers for the GET and HEAD endpoints of the OCI distribution-spec. */
export interface Pull {
  manifest(request: FastifyRequest, reply: FastifyReply, repository: string, reference: string): Promise<FastifyReply>
  blob(request: FastifyRequest, reply: FastifyReply, repository: string, digest: string): Promise<FastifyReply>
  catalog(request: FastifyRequest, reply: FastifyReply): FastifyReply
  tags(request: FastifyRequest, reply: FastifyReply, repository: string): FastifyReply
  referrers(request: FastifyRequest, reply: FastifyReply, repository: string, digest: string): Promise<FastifyReply>
}

export function createPull({ library, staging, pushes }: PullInit): Pull {
  /** Finds a blob in the staging area or in an image. */
  const source = async (
    repository: string,
    digest: OciDigest,
  ): Promise<
    { size: number; isAvailable: boolean; open(start: number, end: number, signal: AbortSignal): Readable } | undefined
  > => {
    const staged = staging.get(digest)?.refs
    if (staged !== undefined)
      return {
        size: sizeOf(staged),
        isAvailable: true,
        open: (start, end) => Readable.from(staging.read(staged, start, end), { objectMode: false }),
      }
    const blobAt = await library.find(repository, digest)
    if (blobAt === undefined) return undefined
    return {
      size: blobAt.span.size,
      isAvailable: library.isAvailable(blobAt),
      open: (start, end, signal) => Readable.from(library.read(blobAt, start, end, signal), { objectMode: false }),
    }
  }

  return {
    async manifest(request, reply, repository, reference) {
      const found = isReference(reference) ? await library.manifest(repository, reference) : undefined
      if (found === undefined)
        throw new OciError(
          404,
          'MANIFEST_UNKNOWN',
          `${repository} has no manifest ${JSON.stringify(reference.slice(0, 200))}`,
        )
      const { digest, bytes, document } = found
      reply.headers({
        'content-type': document.mediaType,
        'content-length': bytes.byteLength,
        'docker-content-digest': digest,
        etag: `"${digest}"`,
        'cache-control': reference.includes(':') ? CACHE_FOREVER : 'no-cache',
      })
      if (isFresh(request, digest)) return reply.code(304).removeHeader('content-length').send()
      return reply.send(request.method === 'HEAD' ? undefined : bytes)
    },

    async blob(request, reply, repository, name) {
      const digest = parseOciDigest(name)
      const found = digest === undefined ? undefined : await source(repository, digest)
      // A client sends HEAD before a push and skips blobs that exist, so report an unreachable blob as missing.
      const isLost = request.method === 'HEAD' && found?.isAvailable === false
      if (digest === undefined || found === undefined || isLost)
        throw new OciError(404, 'BLOB_UNKNOWN', `${repository} has no blob ${name}`, { detail: { digest: name } })
      reply.headers({
        'content-type': 'application/octet-stream',
        'docker-content-digest': name,
        etag: `"${name}"`,
        'cache-control': CACHE_FOREVER,
        'accept-ranges': 'bytes',
      })
      if (isFresh(request, digest)) return reply.code(304).send()
      const { size } = found
      const condition = request.headers['if-range']
      const asked = condition === undefined || condition === `"${name}"` ? request.headers.range : undefined
      const range = request.method === 'GET' ? parseRange(asked, size) : 'whole'
      if (range === 'none')
        throw new OciError(416, 'SIZE_INVALID', `the requested range is outside the ${size}-byte blob`, {
          headers: { 'content-range': `bytes */${size}` },
        })
      const { start, end } = range === 'whole' ? { start: 0, end: size } : { start: range.start, end: range.end + 1 }
      reply.header('content-length', end - start)
      if (range !== 'whole') reply.code(206).header('content-range', `bytes ${start}-${end - 1}/${size}`)
      if (request.method === 'HEAD' || end === start) return reply.send()
      const gone = new AbortController()
      reply.raw.once('close', () => gone.abort())
      return reply.send(found.open(start, end, gone.signal))
    },

    catalog(request, reply) {
      const all = new Set(pushes.live().map(({ body }) => body.repository))
      const { items, next } = page([...all], name => name, request.query as Query)
      if (next !== undefined) reply.header('link', `</v2/_catalog?${next}>; rel="next"`)
      return reply.send({ repositories: items })
    },

    tags(request, reply, repository) {
      const live = pushes.of(repository)
      if (live.length === 0)
        throw new OciError(404, 'NAME_UNKNOWN', `unknown repository: nothing was pushed to ${repository}`)
      const tags = live.map(({ body }) => body.reference).filter(reference => !reference.includes(':'))
      const { items, next } = page(tags, tag => tag, request.query as Query)
      if (next !== undefined) reply.header('link', `</v2/${repository}/tags/list?${next}>; rel="next"`)
      return reply.send({ name: repository, tags: items })
    },

    async referrers(request, reply, repository, name) {
      const subject = parseOciDigest(name)
      const { artifactType, ...paging } = request.query as Query & { artifactType?: string }
      const key = subject && subjectKeyOf(subject)
      const referring = pushes.of(repository).filter(({ body }) => body.pushed.subject === key)
      // List a manifest once even if it has several tags, by looking up the push record of its digest.
      const all = new Set(
        referring.map(({ body: { pushed } }) =>
          pushedAs(library.resolve(repository, `sha256:${pushed.manifest}`)?.body.pushed ?? pushed),
        ),
      )
      const { items, next } = page([...all], digest => digest, paging, MAX_REFERRERS)
      const manifests = (await Promise.all(items.map(digest => describe(repository, digest)))).filter(
        found => found !== undefined,
      )
      if (next !== undefined) {
        const filter = artifactType === undefined ? '' : `&artifactType=${encodeURIComponent(artifactType)}`
        reply.header('link', `</v2/${repository}/referrers/${name}?${next}${filter}>; rel="next"`)
      }
      if (artifactType !== undefined) reply.header('oci-filters-applied', 'artifactType')
      reply.header('content-type', MEDIA_TYPE.index)
      const listed = manifests.filter(found => artifactType === undefined || found.artifactType === artifactType)
      return reply.send(
        Buffer.from(JSON.stringify({ schemaVersion: 2, mediaType: MEDIA_TYPE.index, manifests: listed })),
      )
    },
  }

  /** The descriptor of a manifest for a referrers list. Undefined if no member that has it is reachable. */
  async function describe(repository: string, digest: OciDigest) {
    const found = await library.manifest(repository, digest).catch(error => {
      if (toFleetError(error).code === 'internal') throw error
      return undefined
    })
    if (found === undefined) return undefined
    const { mediaType, artifactType, annotations } = found.document
    return { mediaType, digest, size: found.bytes.byteLength, artifactType, annotations }
  }
}

interface Query {
  readonly n?: string
  readonly last?: string
}

/** True if the client's cached copy has this digest (RFC 9110, If-None-Match). */
const isFresh = (request: FastifyRequest, digest: OciDigest): boolean =>
  (request.headers['if-none-match'] ?? '').split(',').some(tag => tag.trim() === `"${digest}"`)

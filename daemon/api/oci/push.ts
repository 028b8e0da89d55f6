import type { Readable } from 'node:stream'
import type { FastifyReply, FastifyRequest } from 'fastify'
import { MAX_DOCUMENT_BYTES } from '../../../rollout/index.ts'
import { isAlgorithm, type OciDigest, parseOciDigest } from './digests.ts'
import { OciError } from './errors.ts'
import type { Library } from './library.ts'
import { isReference, isTag } from './names.ts'
import type { Publisher } from './publisher.ts'
import { uploadRange } from './ranges.ts'
import type { Staging } from './staging.ts'
import type { BlobUpload, BlobUploads, UploadBody } from './uploads.ts'

/** The maximum number of tags that one push may set. It is limited because every member stores a record per tag. */
const MAX_TAG_PARAMETERS = 32

export interface PushInit {
  readonly uploads: BlobUploads
  readonly staging: Staging
  readonly library: Library
  readonly publisher: Publisher
  /** Throws if this node is not allowed to accept pushes. */
  readonly assertMayPush: () => void
}

/** Handlers for the POST, PATCH, PUT and DELETE endpoints of the OCI distribution-spec. */
export interface PushRoutes {
  begin(request: FastifyRequest, reply: FastifyReply, repository: string): Promise<FastifyReply>
  status(reply: FastifyReply, repository: string, id: string): FastifyReply
  append(request: FastifyRequest, reply: FastifyReply, repository: string, id: string): Promise<FastifyReply>
  finish(request: FastifyRequest, reply: FastifyReply, repository: string, id: string): Promise<FastifyReply>
  cancel(reply: FastifyReply, repository: string, id: string): Promise<FastifyReply>
  manifest(request: FastifyRequest, reply: FastifyReply, repository: string, reference: string): Promise<FastifyReply>
  remove(reply: FastifyReply, repository: string, reference: string): Promise<FastifyReply>
}

export const locationOf = ({ repository, id }: BlobUpload): string => `/v2/${repository}/blobs/uploads/${id}`

export function createPush({ uploads, staging, library, publisher, assertMayPush }: PushInit): PushRoutes {
  const withUploadHeaders = (reply: FastifyReply, upload: BlobUpload): FastifyReply =>
    reply.headers({
      location: locationOf(upload),
      range: uploadRange(upload.bytes),
      'docker-upload-uuid': upload.id,
    })
  const created = (reply: FastifyReply, repository: string, digest: OciDigest): FastifyReply =>
    reply
      .code(201)
      .headers({ location: `/v2/${repository}/blobs/${digest}`, 'docker-content-digest': digest })
      .send()

  const isHere = async (repository: string, blob: OciDigest): Promise<boolean> => {
    if (staging.get(blob) !== undefined) return true
    const blobAt = await library.find(repository, blob)
    return blobAt !== undefined && library.isAvailable(blobAt)
  }

  return {
    async begin(request, reply, repository) {
      assertMayPush()
      const { digest, mount, from, 'digest-algorithm': algorithm } = request.query as Partial<Record<string, string>>
      if (algorithm !== undefined && !isAlgorithm(algorithm)) throw unsupported(algorithm)
      if (mount !== undefined) {
        // Blobs are shared by all repositories, so a mount only checks that the blob exists.
        const blob = parseOciDigest(mount)
        if (blob !== undefined && (await isHere(from ?? repository, blob))) return created(reply, repository, blob)
      }
      const expected = digest === undefined ? undefined : expectedDigest(digest)
      const upload = uploads.begin(repository)
      if (expected === undefined) return withUploadHeaders(reply, upload).code(202).send()
      await uploads.finish(upload, expected, incoming(request)).catch(async error => {
        await uploads.cancel(upload).catch(() => undefined) // The client has no upload id to resume with.
        throw error
      })
      return created(reply, repository, expected)
    },
    status: (reply, repository, id) => withUploadHeaders(reply, uploads.find(repository, id)).code(204).send(),
    async append(request, reply, repository, id) {
      assertMayPush()
      const upload = uploads.find(repository, id)
      await uploads.append(upload, incoming(request))
      return withUploadHeaders(reply, upload).code(202).send()
    },
    async finish(request, reply, repository, id) {
      assertMayPush()
      const upload = uploads.find(repository, id)
      const digest = expectedDigest((request.query as { digest?: string }).digest ?? '')
      await uploads.finish(upload, digest, incoming(request))
      return created(reply, repository, digest)
    },
    async cancel(reply, repository, id) {
      await uploads.cancel(uploads.find(repository, id))
      return reply.code(204).send()
    },
    async manifest(request, reply, repository, reference) {
      assertMayPush()
      if (!isReference(reference))
        throw new OciError(
          400,
          'MANIFEST_INVALID',
          `${JSON.stringify(reference.slice(0, 200))} is not a valid tag or digest`,
        )
      const tags = tagParameters(request)
      const bytes = await readManifest(request)
      const contentType = request.headers['content-type']
      // Disable the idle timeout: blobs may first have to be fetched from peers over a slow link.
      reply.raw.setTimeout(0, () => undefined)
      const { digest, subject } = await publisher.put({ repository, reference, tags, contentType, bytes })
      if (subject !== undefined) reply.header('oci-subject', subject)
      if (tags.length > 0) reply.header('oci-tag', tags.join(', '))
      return reply
        .code(201)
        .headers({
          location: `/v2/${repository}/manifests/${digest}`,
          'docker-content-digest': digest,
        })
        .send()
    },
    async remove(reply, repository, reference) {
      assertMayPush()
      if (!isReference(reference) || !(await publisher.remove(repository, reference)))
        throw new OciError(
          404,
          'MANIFEST_UNKNOWN',
          `${repository} has no manifest ${JSON.stringify(reference.slice(0, 200))}`,
        )
      return reply.code(202).send()
    },
  }
}

/** Parses the digest that an upload must match. */
function expectedDigest(text: string): OciDigest {
  const digest = parseOciDigest(text)
  if (digest === undefined) throw unsupported(text)
  return digest
}

const unsupported = (text: string): OciError =>
  new OciError(400, 'DIGEST_INVALID', `${text.slice(0, 40)}: this registry supports only sha256 and sha512 digests`)

/** Parses the `tag` query parameters of a manifest push. They are the only way to point a tag at a sha512 digest. */
function tagParameters({ url }: FastifyRequest): string[] {
  const tags = [...new Set(new URLSearchParams(url.split('?', 2)[1]).getAll('tag'))]
  if (tags.length > MAX_TAG_PARAMETERS)
    throw new OciError(
      414,
      'MANIFEST_INVALID',
      `a push may set at most ${MAX_TAG_PARAMETERS} tags; split the tags over several pushes`,
    )
  const bad = tags.find(tag => !isTag(tag))
  if (bad !== undefined)
    throw new OciError(400, 'MANIFEST_INVALID', `${JSON.stringify(bad.slice(0, 200))} is not a valid tag`)
  return tags
}

const incoming = ({ body, headers }: FastifyRequest): UploadBody => ({
  body: body as Readable | undefined,
  contentRange: headers['content-range'],
  contentLength: headers['content-length'],
})

async function readManifest({ body, headers }: FastifyRequest): Promise<Uint8Array> {
  const tooLarge = (): OciError =>
    new OciError(413, 'MANIFEST_INVALID', `the manifest is over the limit of ${MAX_DOCUMENT_BYTES} bytes`, {
      headers: { connection: 'close' },
    })
  if (Number(headers['content-length'] ?? 0) > MAX_DOCUMENT_BYTES) throw tooLarge()
  const pieces: Buffer[] = []
  let size = 0
  for await (const piece of (body ?? []) as AsyncIterable<Buffer>) {
    size += piece.byteLength
    if (size > MAX_DOCUMENT_BYTES) throw tooLarge()
    pieces.push(piece)
  }
  return Buffer.concat(pieces)
}

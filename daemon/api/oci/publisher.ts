import { type Digest, FleetError, type NodeId, type Pushed, sha256, toFleetError } from '../../../protocol/index.ts'
import {
  addOciImage,
  type Hold,
  type ImageStore,
  MEDIA_TYPE,
  type OciBlob,
  type OciDescriptor,
  parseDocument,
  storeContent,
} from '../../../rollout/index.ts'
import { createSerialQueue } from '../../base/serial-queue.ts'
import type { Pushes } from '../../images/tags/index.ts'
import { OciError } from './errors.ts'
import type { Library } from './library.ts'
import { sha256Of } from './names.ts'
import { type Staging, sizeOf } from './staging.ts'

/** The maximum nesting depth of indexes. */
const MAX_DEPTH = 4
/** Layers that need not be pushed: their licence forbids redistribution, so clients fetch them from their `urls`. */
const FOREIGN = /nondistributable|foreign/

export interface PublisherInit {
  readonly node: NodeId
  readonly store: ImageStore
  readonly staging: Staging
  readonly library: Library
  readonly pushes: Pick<Pushes, 'publish' | 'resolve' | 'of'>
  /** Aborted when the daemon stops. */
  readonly signal: AbortSignal
}

/** Turns pushed manifests and their blobs into fleet images. */
export interface Publisher {
  /** Stores a manifest or index under a tag or its digest, and announces it to the fleet. Throws OciError. */
  put(request: { repository: string; reference: string; contentType: string | undefined; bytes: Uint8Array }): Promise<{
    digest: Digest
    subject: string | undefined
  }>
  /** Removes a tag, or a digest with all its tags. Returns false if there was none. */
  remove(repository: string, reference: string): Promise<boolean>
}

export function createPublisher({ node, store, staging, library, pushes, signal }: PublisherInit): Publisher {
  // Manifests are stored one at a time, so a blob that two of them share is always either staged or in an image.
  const inTurn = createSerialQueue()

  /** Puts a blob's chunks into the store. Returns undefined if the blob is neither staged nor in any image. */
  const collect = async (repository: string, digest: Digest, hold: Hold): Promise<OciBlob | undefined> => {
    const staged = staging.refsOf(digest)
    if (staged !== undefined) {
      for (const ref of staged) hold.keep(ref.digest)
      return { digest, refs: staged }
    }
    const blobAt = await library.find(repository, digest)
    if (blobAt === undefined) return undefined
    const refs = blobAt.image.index.slice(blobAt.span.from, blobAt.span.to)
    for (const ref of refs) hold.keep(ref.digest)
    await library.fetch(blobAt, signal)
    return { digest, refs }
  }

  /** The manifest and every blob that it refers to, recursively. Missing manifests of an index are skipped. */
  const closure = async (repository: string, root: Uint8Array, hold: Hold): Promise<OciBlob[]> => {
    const blobs = new Map<Digest, OciBlob>()
    const missing: string[] = []
    const enter = async (bytes: Uint8Array, depth: number): Promise<void> => {
      if (depth > MAX_DEPTH) throw invalid(`indexes are nested more than ${MAX_DEPTH} deep`)
      const { blobs: needed, manifests } = parseDocument(bytes)
      for (const descriptor of needed) {
        const digest = sha256Of(descriptor.digest)
        if (digest !== undefined && blobs.has(digest)) continue
        const blob = digest === undefined ? undefined : await collect(repository, digest, hold)
        if (blob !== undefined) {
          assertSize(descriptor, blob)
          blobs.set(blob.digest, blob)
        } else if (!FOREIGN.test(descriptor.mediaType)) missing.push(descriptor.digest)
      }
      for (const descriptor of manifests) {
        const digest = sha256Of(descriptor.digest)
        if (digest === undefined || blobs.has(digest)) continue
        const blob = await collect(repository, digest, hold)
        if (blob === undefined) continue
        assertSize(descriptor, blob)
        blobs.set(digest, blob)
        const blobAt = library.findHere(digest)
        if (isDocument(descriptor) && blobAt !== undefined) await enter(await library.bytesOf(blobAt), depth + 1)
      }
    }
    const { refs } = await storeContent(store, once(root), hold, { signal })
    const digest = sha256(root)
    blobs.set(digest, { digest, refs })
    await enter(root, 1)
    if (missing.length > 0)
      throw new OciError(
        404,
        'MANIFEST_BLOB_UNKNOWN',
        `the manifest refers to ${missing.join(', ')}, which is not in this registry; push it first`,
        {
          detail: missing.map(name => ({ digest: name })),
        },
      )
    return [...blobs.values()]
  }

  /**
   * Builds an image from a manifest. The hold protects its chunks from garbage collection until the image is stored.
   */
  const storeImage = async (repository: string, version: string, bytes: Uint8Array) => {
    const hold = store.hold()
    try {
      const blobs = await closure(repository, bytes, hold)
      const image = await addOciImage(store, repository, version, blobs).catch(error => {
        throw toFleetError(error).code === 'corrupt' ? invalid('it refers to more blobs than an image may have') : error
      })
      return { blobs, image }
    } finally {
      hold.release()
    }
  }

  const isWhole = (image: Digest): boolean => store.image(image)?.index.every(ref => store.has(ref.digest)) === true

  /**
   * Publishes a tag unless this node already has. A push lasts only while its node is a member, so one that another
   * node published is published again.
   */
  const publish = async (repository: string, reference: string, pushed: Pushed): Promise<void> => {
    const known = pushes.resolve(repository, reference)?.body
    const isPublished = known?.pushed.manifest === pushed.manifest && known.pushed.image === pushed.image
    if (!isPublished || known.node !== node) await pushes.publish({ repository, reference, pushed })
  }

  return {
    put: ({ repository, reference, contentType, bytes }) =>
      inTurn(async () => {
        const digest = sha256(bytes)
        const own = `sha256:${digest}`
        if (reference.includes(':') && reference !== own)
          throw new OciError(400, 'DIGEST_INVALID', `the manifest has digest ${own}, not ${reference}`)
        const subject = checked(bytes, contentType)
        let pushed: Pushed | undefined = pushes.resolve(repository, own)?.body.pushed
        let staged: readonly OciBlob[] = []
        if (pushed === undefined || !isWhole(pushed.image)) {
          const version = reference === own ? `sha256-${digest}` : reference
          const { blobs, image } = await storeImage(repository, version, bytes)
          pushed = {
            manifest: digest,
            image: image.digest,
            subject: subject === undefined ? null : (sha256Of(subject) ?? null),
          }
          staged = blobs
        }
        await publish(repository, own, pushed)
        for (const blob of staged) await staging.remove(blob.digest)
        if (reference !== own) await publish(repository, reference, pushed)
        return { digest, subject }
      }),
    async remove(repository, reference) {
      const live = pushes.of(repository).filter(({ body }) => {
        if (body.reference === reference) return true
        return `sha256:${body.pushed.manifest}` === reference
      })
      for (const { body } of live) await pushes.publish({ repository, reference: body.reference, pushed: null })
      return live.length > 0
    },
  }
}

/** Validates a manifest and returns its subject, if any. Throws `MANIFEST_INVALID`, also for a wrong Content-Type. */
function checked(bytes: Uint8Array, contentType: string | undefined): string | undefined {
  try {
    const { mediaType, subject } = parseDocument(bytes)
    const stated = contentType?.split(';')[0]?.trim()
    if (stated !== undefined && stated !== '' && stated !== mediaType)
      throw invalid(`Content-Type is ${stated}, but its mediaType is ${mediaType}`)
    return subject?.digest
  } catch (error) {
    if (!(error instanceof FleetError)) throw error
    throw new OciError(error.code === 'too-large' ? 413 : 400, 'MANIFEST_INVALID', error.message, { cause: error })
  }
}

function assertSize({ digest, size }: OciDescriptor, { refs }: OciBlob): void {
  const actual = sizeOf(refs)
  if (size !== actual) throw invalid(`it gives the size of ${digest} as ${size} bytes, but the blob has ${actual}`)
}

const DOCUMENTS: readonly string[] = Object.values(MEDIA_TYPE)
const isDocument = ({ mediaType }: OciDescriptor): boolean => DOCUMENTS.includes(mediaType)
const invalid = (why: string): OciError => new OciError(400, 'MANIFEST_INVALID', `invalid manifest: ${why}`)

async function* once(bytes: Uint8Array): AsyncGenerator<Uint8Array> {
  yield bytes
}

import { isDeepStrictEqual } from 'node:util'
import { type Digest, FleetError, type NodeId, type Pushed, sha256, toFleetError } from '../../../protocol/index.ts'
import {
  addOciImage,
  type Hold,
  type ImageStore,
  MAX_ALIASES,
  MEDIA_TYPE,
  type OciBlob,
  type OciDescriptor,
  parseDocument,
  storeContent,
} from '../../../rollout/index.ts'
import type { SerialQueue } from '../../base/serial-queue.ts'
import type { Pushes } from '../../images/tags/index.ts'
import { algorithmOf, digestOf, hexOf, isOciDigest, type OciDigest, parseOciDigest, subjectKeyOf } from './digests.ts'
import { OciError } from './errors.ts'
import type { BlobLocation, Library } from './library.ts'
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
  /**
   * Runs registry changes one at a time, so that a blob shared by two manifests can always be found, either in staging
   * or in an image.
   */
  readonly inTurn: SerialQueue
  /** Aborted when the daemon stops. */
  readonly signal: AbortSignal
}

export interface ManifestPush {
  readonly repository: string
  readonly reference: string
  /** Tags to set in addition to `reference`. */
  readonly tags: readonly string[]
  readonly contentType: string | undefined
  readonly bytes: Uint8Array
}

/** Turns pushed manifests and their blobs into fleet images. */
export interface Publisher {
  /** Stores a manifest or index under a tag or its digest, and announces it to the fleet. Throws OciError. */
  put(request: ManifestPush): Promise<{ digest: OciDigest; subject: string | undefined }>
  /** Removes a tag, or a digest with all its tags. Returns false if the tag or digest does not exist. */
  remove(repository: string, reference: string): Promise<boolean>
}

/** A blob whose chunks are in the store. `blobAt` is undefined if the blob is not part of any image yet. */
type Collected = OciBlob & { readonly blobAt: BlobLocation | undefined }

export function createPublisher({ node, store, staging, library, pushes, inTurn, signal }: PublisherInit): Publisher {
  /** Puts a blob's chunks into the store. Returns undefined if the blob is neither staged nor in any image. */
  const collect = async (repository: string, name: OciDigest, hold: Hold): Promise<Collected | undefined> => {
    const staged = staging.get(name)
    if (staged !== undefined) {
      for (const ref of staged.refs) hold.keep(ref.digest)
      return { ...staged, blobAt: library.findHere(`sha256:${staged.digest}`) }
    }
    const blobAt = await library.find(repository, name)
    if (blobAt === undefined) return undefined
    const refs = blobAt.image.index.slice(blobAt.span.from, blobAt.span.to)
    for (const ref of refs) hold.keep(ref.digest)
    await library.fetch(blobAt, signal)
    return { digest: blobAt.span.digest, refs, blobAt }
  }

  /** The manifest and every blob that it refers to, recursively. Missing manifests of an index are skipped. */
  const closure = async (repository: string, root: Uint8Array, hold: Hold): Promise<Map<OciDigest, OciBlob>> => {
    const blobs = new Map<OciDigest, OciBlob>()
    const missing: string[] = []
    const enter = async (bytes: Uint8Array, depth: number): Promise<void> => {
      if (depth > MAX_DEPTH) throw invalid(`image indexes are nested more than ${MAX_DEPTH} levels deep`)
      const { blobs: needed, manifests } = parseDocument(bytes)
      for (const descriptor of needed) {
        const name = parseOciDigest(descriptor.digest)
        if (name !== undefined && blobs.has(name)) continue
        const blob = name && (await collect(repository, name, hold))
        if (name !== undefined && blob !== undefined) {
          assertSize(descriptor, blob)
          blobs.set(name, blob)
        } else if (!FOREIGN.test(descriptor.mediaType)) missing.push(descriptor.digest)
      }
      for (const descriptor of manifests) {
        const name = parseOciDigest(descriptor.digest)
        if (name === undefined || blobs.has(name)) continue
        const blob = await collect(repository, name, hold)
        if (blob === undefined) continue
        assertSize(descriptor, blob)
        blobs.set(name, blob)
        if (isDocument(descriptor) && blob.blobAt !== undefined)
          await enter(await library.bytesOf(blob.blobAt), depth + 1)
      }
    }
    const { refs } = await storeContent(store, once(root), hold, { signal })
    const digest = sha256(root)
    blobs.set(`sha256:${digest}`, { digest, refs })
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
    return blobs
  }

  /** Builds an image from a manifest. `hold` protects the chunks from garbage collection until the image is stored. */
  const storeImage = async (repository: string, version: string, bytes: Uint8Array) => {
    const hold = store.hold()
    try {
      const blobs = await closure(repository, bytes, hold)
      const image = await addOciImage(store, repository, version, distinct(blobs)).catch(error => {
        throw toFleetError(error).code === 'corrupt'
          ? invalid('the manifest refers to more blobs than one image can contain')
          : error
      })
      return { names: [...blobs.keys()], image: image.digest }
    } finally {
      hold.release()
    }
  }

  const isWhole = (image: Digest): boolean => store.image(image)?.index.every(ref => store.has(ref.digest)) === true

  /**
   * True if this node has already published the same push. A push record from another node does not count, because that
   * record would be ignored if the other node were revoked.
   */
  const isPublished = (repository: string, reference: string, pushed: Pushed): boolean => {
    const known = pushes.resolve(repository, reference)?.body
    return known?.node === node && isDeepStrictEqual(known.pushed, pushed)
  }

  const put: Publisher['put'] = async ({ repository, reference, tags, contentType, bytes }) => {
    const name = digestOf(bytes, isOciDigest(reference) ? algorithmOf(reference) : 'sha256')
    if (isOciDigest(reference) && reference !== name)
      throw new OciError(400, 'DIGEST_INVALID', `the manifest has digest ${name}, not ${reference}`)
    const subject = checked(bytes, contentType)
    const subjectName = subject === undefined ? undefined : parseOciDigest(subject)
    const allTags = isOciDigest(reference) ? tags : [...new Set([reference, ...tags])]
    const manifest = sha256(bytes)
    const own = `sha256:${manifest}`
    const known = pushes.resolve(repository, own)?.body.pushed
    const { image, names } =
      known !== undefined && isWhole(known.image)
        ? { image: known.image, names: [] }
        : await storeImage(repository, allTags[0] ?? `sha256-${manifest}`, bytes)
    const pushed: Pushed = {
      manifest,
      image,
      subject: subjectName === undefined ? null : subjectKeyOf(subjectName),
      ...(name === own ? {} : { sha512: hexOf(name) }),
    }
    // Keep a SHA-512 digest from an earlier push, so that clients can still pull by it after the manifest is pushed
    // again by SHA-256.
    const byDigest = known?.sha512 === undefined ? pushed : { ...pushed, sha512: known.sha512 }
    const moved = allTags.filter(tag => !isPublished(repository, tag, pushed))
    // When a tag changes, also republish the push record for the manifest's digest. Expiry keeps the manifests with the
    // newest records, so the manifest then counts as recently pushed.
    if (moved.length > 0 || !isPublished(repository, own, byDigest))
      await pushes.publish({ repository, reference: own, pushed: byDigest })
    for (const staged of names) await staging.remove(staged)
    for (const tag of moved) await pushes.publish({ repository, reference: tag, pushed })
    return { digest: name, subject }
  }

  return {
    put: request => inTurn(() => put(request)),
    async remove(repository, reference) {
      const bySha512 = reference.startsWith('sha512:') ? library.resolve(repository, reference) : undefined
      const name = bySha512 === undefined ? reference : `sha256:${bySha512.body.pushed.manifest}`
      const live = pushes
        .of(repository)
        .filter(({ body }) => body.reference === name || `sha256:${body.pushed.manifest}` === name)
      for (const { body } of live) await pushes.publish({ repository, reference: body.reference, pushed: null })
      return live.length > 0
    },
  }
}

/** Lists each blob once, in order. If a manifest refers to a blob by sha512, that digest becomes the blob's alias. */
function distinct(named: ReadonlyMap<OciDigest, OciBlob>): OciBlob[] {
  const blobs = new Map<Digest, OciBlob>()
  for (const [name, { digest, refs }] of named)
    blobs.set(digest, { digest, refs, alias: algorithmOf(name) === 'sha512' ? name : blobs.get(digest)?.alias })
  const all = [...blobs.values()]
  if (all.filter(({ alias }) => alias !== undefined).length > MAX_ALIASES)
    throw invalid(`the manifest refers to more than ${MAX_ALIASES} blobs by sha512; use sha256`)
  return all
}

/**
 * Validates a manifest and returns its subject, if any. Throws `MANIFEST_INVALID` for an invalid manifest or a wrong
 * Content-Type.
 */
function checked(bytes: Uint8Array, contentType: string | undefined): string | undefined {
  try {
    const { mediaType, subject } = parseDocument(bytes)
    const stated = contentType?.split(';')[0]?.trim()
    if (stated !== undefined && stated !== '' && stated !== mediaType)
      throw invalid(`the Content-Type header is ${stated}, but the manifest's mediaType is ${mediaType}`)
    return subject?.digest
  } catch (error) {
    if (!(error instanceof FleetError)) throw error
    throw new OciError(error.code === 'too-large' ? 413 : 400, 'MANIFEST_INVALID', error.message, { cause: error })
  }
}

function assertSize({ digest, size }: OciDescriptor, { refs }: OciBlob): void {
  const actual = sizeOf(refs)
  if (size !== actual)
    throw invalid(`the manifest gives the size of ${digest} as ${size} bytes, but the blob has ${actual}`)
}

const DOCUMENTS: readonly string[] = Object.values(MEDIA_TYPE)
const isDocument = ({ mediaType }: OciDescriptor): boolean => DOCUMENTS.includes(mediaType)
const invalid = (why: string): OciError => new OciError(400, 'MANIFEST_INVALID', `invalid manifest: ${why}`)

async function* once(bytes: Uint8Array): AsyncGenerator<Uint8Array> {
  yield bytes
}

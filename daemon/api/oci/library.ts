import { createHash } from 'node:crypto'
import type { Logger } from 'pino'
import { type Digest, FleetError, toFleetError } from '../../../protocol/index.ts'
import {
  aliasOf,
  type ImageStore,
  MAX_DOCUMENT_BYTES,
  type OciDocument,
  parseDocument,
  type Span,
  type StoredImage,
  spansOf,
} from '../../../rollout/index.ts'
import { timeLimit } from '../../base/time-limit.ts'
import type { Images } from '../../images/index.ts'
import type { LivePush, Pushes } from '../../images/tags/index.ts'
import { algorithmOf, digestOf, hexOf, isOciDigest, type OciDigest, pushedAs } from './digests.ts'
import { segmentOf } from './segments.ts'

/** The timeout for fetching an image's manifest from peers. */
const MANIFEST_TIMEOUT_MS = 15_000
/** To find a blob that is in no locally known image, fetch up to this many image manifests from peers, newest first. */
const MAX_SEARCHED_IMAGES = 16
const SEARCH_TIMEOUT_MS = 5_000
/** How many chunks are read ahead from disk while a blob is streamed to a client. */
const READ_AHEAD_CHUNKS = 4

/** The location of a blob in a fleet image. The blob's chunks may be on other nodes. */
export interface BlobLocation {
  readonly image: StoredImage
  readonly span: Span
  /** The digest by which the blob was requested. Reading the whole blob verifies it against this digest. */
  readonly name: OciDigest
}

/** An OCI manifest or index, with its exact bytes. */
export interface StoredManifest {
  /** The digest that was asked for, or the one that the tag was pushed with. */
  readonly digest: OciDigest
  readonly bytes: Uint8Array
  readonly document: OciDocument
}

/** Reads content that was pushed to any node of the fleet. Missing chunks are fetched from peers on demand. */
export interface Library {
  /**
   * Returns the manifest for a tag or digest, or undefined if the repository has none. Throws `unavailable` if no
   * member that stores the manifest is reachable.
   */
  manifest(repository: string, reference: string): Promise<StoredManifest | undefined>
  /** Finds a blob, first in the images that this node knows, and then in the newest pushes to `repository`. */
  find(repository: string, blob: OciDigest): Promise<BlobLocation | undefined>
  /** Finds a blob in the images that are known here. */
  findHere(blob: OciDigest): BlobLocation | undefined
  /** Returns the current push record for a tag or digest. */
  resolve(repository: string, reference: string): LivePush | undefined
  /** True if the blob is complete on this disk, or a reachable member has its image. */
  isAvailable(blobAt: BlobLocation): boolean
  /** Streams the byte range [start, end). A read of the whole blob verifies the digest before its last chunk. */
  read(blobAt: BlobLocation, start: number, end: number, signal: AbortSignal): AsyncGenerator<Uint8Array>
  /** Fetches the blob's missing chunks. */
  fetch(blobAt: BlobLocation, signal: AbortSignal): Promise<void>
  /** Reads and verifies a small blob. */
  bytesOf(blobAt: BlobLocation): Promise<Uint8Array>
}

export interface LibraryInit {
  readonly store: Pick<ImageStore, 'get' | 'has'>
  readonly images: Pick<Images, 'list' | 'get' | 'learn' | 'fetchPart' | 'isOffered'>
  readonly pushes: Pick<Pushes, 'resolve' | 'of' | 'naming'>
  readonly log: Logger
}

export function createLibrary({ store, images, pushes, log }: LibraryInit): Library {
  const spans = new Map<Digest, ReadonlyMap<string, Span>>()
  const spansIn = (image: StoredImage): ReadonlyMap<string, Span> => {
    let known = spans.get(image.digest)
    if (known === undefined) {
      try {
        known = spansByName(image)
      } catch (error) {
        log.warn(
          { image: image.digest, reason: toFleetError(error).message },
          'the registry is ignoring a malformed OCI image',
        )
        known = new Map()
      }
      spans.set(image.digest, known)
    }
    return known
  }
  const isHere = ({ image, span }: Omit<BlobLocation, 'name'>): boolean => {
    for (let at = span.from; at < span.to; at++) if (!store.has(image.index[at]!.digest)) return false
    return true
  }

  /** Finds the blob in the images that `among` accepts, preferring one whose chunks are all on this disk. */
  const findHere = (blob: OciDigest, among: (image: Digest) => boolean = () => true): BlobLocation | undefined => {
    let fetchable: BlobLocation | undefined
    for (const image of images.list()) {
      if (image.manifest.kind !== 'oci' || !among(image.digest)) continue
      const span = spansIn(image).get(blob)
      if (span === undefined) continue
      if (isHere({ image, span })) return { image, span, name: blob }
      if (pushes.naming(image.digest).length > 0) fetchable ??= { image, span, name: blob }
    }
    return fetchable
  }
  const find = async (
    repository: string,
    blob: OciDigest,
    among?: (image: Digest) => boolean,
  ): Promise<BlobLocation | undefined> => {
    const here = findHere(blob, among)
    if (here !== undefined) return here
    const unknown = [...new Set(newest(pushes.of(repository)).map(push => push.body.pushed.image))]
      .filter(image => images.get(image) === undefined)
      .slice(0, MAX_SEARCHED_IMAGES)
    if (unknown.length === 0) return undefined
    await Promise.allSettled(unknown.map(image => images.learn(image, timeLimit(SEARCH_TIMEOUT_MS))))
    return findHere(blob, among)
  }

  /** Fetches the blob segment that contains `chunk`, unless this node already has the whole segment. */
  const fetchSegment = async ({ image, span }: BlobLocation, chunk: number, signal: AbortSignal): Promise<void> => {
    const part = segmentOf(span, chunk)
    if (isHere({ image, span: { ...span, ...part } })) return
    await images.fetchPart(image, part, signal)
  }
  const chunkAt = async (blobAt: BlobLocation, at: number, signal: AbortSignal): Promise<Uint8Array> => {
    const { digest } = blobAt.image.index[at]!
    const found = await local(digest)
    if (found !== undefined) return found
    await fetchSegment(blobAt, at, signal)
    const { to } = segmentOf(blobAt.span, at)
    // Prefetch the next segment while the client reads this one.
    if (to < blobAt.span.to) fetchSegment(blobAt, to, signal).catch(() => undefined)
    const fetched = await local(digest)
    if (fetched === undefined)
      throw new FleetError(
        'unavailable',
        `chunk ${digest.slice(0, 12)} was fetched, but was removed from the image store before it could be read; try again`,
      )
    return fetched
  }
  const local = async (chunk: Digest): Promise<Uint8Array | undefined> => {
    try {
      return (await store.get(chunk))?.bytes
    } catch (error) {
      if (toFleetError(error).code !== 'corrupt') throw error
      log.error({ err: error }, 'a stored chunk of a pushed image is corrupt; fetching it again')
      return undefined
    }
  }

  async function* read(
    blobAt: BlobLocation,
    start: number,
    end: number,
    signal: AbortSignal,
  ): AsyncGenerator<Uint8Array> {
    const { image, span, name } = blobAt
    const hash = start === 0 && end === span.size ? createHash(algorithmOf(name)) : undefined
    const ahead: Promise<Uint8Array | undefined>[] = []
    let at = 0
    let next = span.from
    for (let chunk = span.from; chunk < span.to && at < end; chunk++) {
      const { length } = image.index[chunk]!
      const [from, to] = [Math.max(0, start - at), Math.min(length, end - at)]
      at += length
      next = Math.max(next, chunk)
      if (from >= to) continue
      signal.throwIfAborted()
      while (next < Math.min(span.to, chunk + READ_AHEAD_CHUNKS)) {
        const reading = local(image.index[next++]!.digest)
        reading.catch(() => undefined)
        ahead.push(reading)
      }
      const bytes = (await ahead.shift()) ?? (await chunkAt(blobAt, chunk, signal))
      hash?.update(bytes)
      if (hash !== undefined && chunk === span.to - 1) assertDigest(blobAt, hash.digest('hex'))
      yield bytes.subarray(from, to)
    }
  }
  const assertDigest = ({ image, span, name }: BlobLocation, actual: string): void => {
    if (actual === hexOf(name)) return
    const by = pushes.naming(image.digest).map(push => push.body.node)
    log.error(
      { image: image.digest, blob: span.digest, nodes: by },
      `blob ${span.digest} of image ${image.digest} does not match its digest; the image was pushed to the registry on ${by.join(' and ')}`,
    )
    throw new FleetError('corrupt', `blob ${span.digest.slice(0, 12)} does not match its digest`)
  }
  const bytesOf = async (blobAt: BlobLocation): Promise<Uint8Array> => {
    if (blobAt.span.size > MAX_DOCUMENT_BYTES)
      throw new FleetError(
        'too-large',
        `cannot read the image's manifest: it is ${blobAt.span.size} bytes, over the limit of ${MAX_DOCUMENT_BYTES}`,
      )
    const pieces: Uint8Array[] = []
    for await (const piece of read(blobAt, 0, blobAt.span.size, timeLimit(MANIFEST_TIMEOUT_MS))) pieces.push(piece)
    const bytes = Buffer.concat(pieces)
    assertDigest(blobAt, hexOf(digestOf(bytes, algorithmOf(blobAt.name))))
    return bytes
  }

  const documentOf = async (blobAt: BlobLocation): Promise<StoredManifest> => {
    const bytes = await bytesOf(blobAt)
    return { digest: blobAt.name, bytes, document: parseDocument(bytes) }
  }
  const locate = async ({ body }: LivePush, name: OciDigest): Promise<BlobLocation> => {
    const { image: digest, manifest } = body.pushed
    const image = images.get(digest) ?? (await images.learn(digest, timeLimit(MANIFEST_TIMEOUT_MS)).catch(unreachable))
    const span = spansIn(image).get(`sha256:${manifest}`)
    if (span === undefined)
      throw new FleetError(
        'corrupt',
        `image ${digest.slice(0, 12)} does not contain the manifest that node ${body.node} published for it`,
      )
    return { image, span, name }
  }
  const unreachable = (error: unknown): never => {
    throw new FleetError('unavailable', 'the image was pushed, but no member that has it is reachable', {
      cause: error,
    })
  }
  const resolve = (repository: string, reference: string): LivePush | undefined =>
    reference.startsWith('sha512:')
      ? pushes.of(repository).find(({ body }) => pushedAs(body.pushed) === reference)
      : pushes.resolve(repository, reference)

  return {
    resolve,
    async manifest(repository, reference) {
      const push = resolve(repository, reference)
      if (push !== undefined)
        return documentOf(await locate(push, isOciDigest(reference) ? reference : pushedAs(push.body.pushed)))
      if (!isOciDigest(reference)) return undefined
      // The digest may be a manifest listed by one of this repository's indexes.
      const own = new Set(pushes.of(repository).map(({ body }) => body.pushed.image))
      const blobAt = await find(repository, reference, image => own.has(image))
      if (blobAt === undefined) return undefined
      if (blobAt.span.size > MAX_DOCUMENT_BYTES) return undefined
      return documentOf(blobAt).catch(error => {
        if (toFleetError(error).code === 'bad-input') return undefined // the blob is not a manifest
        throw error
      })
    },
    async find(repository, blob) {
      // Look up a sha512 digest in the push records first. If a manifest was first pushed by SHA-256, its stored image
      // does not list the SHA-512 digest.
      const push = algorithmOf(blob) === 'sha512' ? resolve(repository, blob) : undefined
      return push === undefined ? find(repository, blob) : locate(push, blob)
    },
    findHere: blob => findHere(blob),
    isAvailable: blobAt => isHere(blobAt) || images.isOffered(blobAt.image.digest),
    read,
    async fetch(blobAt, signal) {
      for (let at = blobAt.span.from; at < blobAt.span.to; at = segmentOf(blobAt.span, at).to)
        await fetchSegment(blobAt, at, signal)
    },
    bytesOf,
  }
}

/** Indexes an image's blobs by SHA-256 digest, and also by SHA-512 digest where they have one. */
function spansByName(image: StoredImage): Map<string, Span> {
  const spans = new Map<string, Span>()
  for (const span of spansOf(image)) {
    spans.set(`sha256:${span.digest}`, span)
    const alias = aliasOf(image.manifest, span.digest)
    if (alias !== undefined) spans.set(alias, span)
  }
  return spans
}

const newest = (pushes: readonly LivePush[]): LivePush[] => [...pushes].sort((a, b) => b.body.at - a.body.at)

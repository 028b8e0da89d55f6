import { createHash } from 'node:crypto'
import type { Logger } from 'pino'
import { type Digest, FleetError, sha256, toFleetError } from '../../../protocol/index.ts'
import {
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
import { segmentOf } from './segments.ts'

/** The timeout for fetching an image's manifest from peers. */
const MANIFEST_TIMEOUT_MS = 15_000
/** A blob that is in no known image is searched for in this many of the repository's newest unknown images. */
const MAX_SEARCHED_IMAGES = 16
const SEARCH_TIMEOUT_MS = 5_000
/** Chunks that are read from the disk ahead of the client. */
const READ_AHEAD_CHUNKS = 4

/** The location of a blob in a fleet image. Its chunks may be on other nodes. */
export interface BlobLocation {
  readonly image: StoredImage
  readonly span: Span
}

/** An OCI manifest or index, with its exact bytes. */
export interface StoredManifest {
  readonly digest: Digest
  readonly bytes: Uint8Array
  readonly document: OciDocument
}

/** Reads content that was pushed to any node of the fleet. Missing chunks are fetched from peers on demand. */
export interface Library {
  /** The manifest for a tag or digest, if the repository has it. Throws `unavailable` if no holder is reachable. */
  manifest(repository: string, reference: string): Promise<StoredManifest | undefined>
  /** Finds a blob. If no image known here contains it, searches the newest pushes to `repository`. */
  find(repository: string, blob: Digest): Promise<BlobLocation | undefined>
  /** Finds a blob in the images that are known here. */
  findHere(blob: Digest): BlobLocation | undefined
  /** True if the blob is complete on this disk, or a reachable member has its image. */
  isAvailable(blobAt: BlobLocation): boolean
  /** Streams the bytes from `start` up to, excluding, `end`. A full read verifies the digest before the last chunk. */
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
  const spans = new Map<Digest, ReadonlyMap<Digest, Span>>()
  const spansIn = (image: StoredImage): ReadonlyMap<Digest, Span> => {
    let known = spans.get(image.digest)
    if (known === undefined) {
      try {
        known = new Map(spansOf(image).map(span => [span.digest, span]))
      } catch (error) {
        log.warn({ image: image.digest, reason: toFleetError(error).message }, 'an image of kind oci is malformed')
        known = new Map()
      }
      spans.set(image.digest, known)
    }
    return known
  }
  const isHere = ({ image, span }: BlobLocation): boolean => {
    for (let at = span.from; at < span.to; at++) if (!store.has(image.index[at]!.digest)) return false
    return true
  }

  /** Finds the blob in the images that `among` accepts, preferring one whose chunks are all on this disk. */
  const findHere = (blob: Digest, among: (image: Digest) => boolean = () => true): BlobLocation | undefined => {
    let fetchable: BlobLocation | undefined
    for (const image of images.list()) {
      if (image.manifest.kind !== 'oci' || !among(image.digest)) continue
      const span = spansIn(image).get(blob)
      if (span === undefined) continue
      if (isHere({ image, span })) return { image, span }
      if (pushes.naming(image.digest).length > 0) fetchable ??= { image, span }
    }
    return fetchable
  }
  const find = async (
    repository: string,
    blob: Digest,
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

  /** Fetches the segment of the blob that contains a chunk, unless it is complete here. */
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
      throw new FleetError('unavailable', `chunk ${digest.slice(0, 12)} was removed right after it was fetched`)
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
    const { image, span } = blobAt
    const hash = start === 0 && end === span.size ? createHash('sha256') : undefined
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
  const assertDigest = ({ image, span }: BlobLocation, actual: string): void => {
    if (actual === span.digest) return
    const by = pushes.naming(image.digest).map(push => push.body.node)
    log.error(
      { image: image.digest, blob: span.digest, nodes: by },
      `blob ${span.digest} of image ${image.digest} does not match its digest; it was pushed to ${by.join(' and ')}`,
    )
    throw new FleetError('corrupt', `blob ${span.digest.slice(0, 12)} does not match its digest`)
  }
  const bytesOf = async (blobAt: BlobLocation): Promise<Uint8Array> => {
    if (blobAt.span.size > MAX_DOCUMENT_BYTES)
      throw new FleetError(
        'too-large',
        `a manifest of ${blobAt.span.size} bytes is over the limit of ${MAX_DOCUMENT_BYTES}`,
      )
    const pieces: Uint8Array[] = []
    for await (const piece of read(blobAt, 0, blobAt.span.size, timeLimit(MANIFEST_TIMEOUT_MS))) pieces.push(piece)
    const bytes = Buffer.concat(pieces)
    assertDigest(blobAt, sha256(bytes))
    return bytes
  }

  const documentOf = async (blobAt: BlobLocation): Promise<StoredManifest> => {
    const bytes = await bytesOf(blobAt)
    return { digest: blobAt.span.digest, bytes, document: parseDocument(bytes) }
  }
  const pushed = async ({ body }: LivePush): Promise<StoredManifest> => {
    const { image: digest, manifest } = body.pushed
    const image = images.get(digest) ?? (await images.learn(digest, timeLimit(MANIFEST_TIMEOUT_MS)).catch(unreachable))
    const span = spansIn(image).get(manifest)
    if (span === undefined)
      throw new FleetError(
        'corrupt',
        `image ${digest.slice(0, 12)} does not hold the manifest that ${body.node} pushed`,
      )
    return documentOf({ image, span })
  }
  const unreachable = (error: unknown): never => {
    throw new FleetError('unavailable', 'the image was pushed, but no member that has it is reachable', {
      cause: error,
    })
  }

  return {
    async manifest(repository, reference) {
      const push = pushes.resolve(repository, reference)
      if (push !== undefined) return pushed(push)
      if (!reference.startsWith('sha256:')) return undefined
      // The digest may be a manifest listed by one of this repository's indexes.
      const own = new Set(pushes.of(repository).map(({ body }) => body.pushed.image))
      const blobAt = await find(repository, reference.slice('sha256:'.length) as Digest, image => own.has(image))
      if (blobAt === undefined) return undefined
      if (blobAt.span.size > MAX_DOCUMENT_BYTES) return undefined
      return documentOf(blobAt).catch(error => {
        if (toFleetError(error).code === 'bad-input') return undefined // a layer, or a config
        throw error
      })
    },
    find: (repository, blob) => find(repository, blob),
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

const newest = (pushes: readonly LivePush[]): LivePush[] => [...pushes].sort((a, b) => b.body.at - a.body.at)

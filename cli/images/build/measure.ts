import { createHash } from 'node:crypto'
import {
  type ChunkRef,
  chunks,
  type Digest,
  encodeIndex,
  FleetError,
  LIMITS,
  type Manifest,
  openIndex,
  settings,
  sha256,
  toFleetError,
} from '../../../protocol/index.ts'
import { cutTree, type Tree } from '../../../protocol/tree/index.ts'
import type { Context } from '../../context.ts'
import { createMeter } from '../../output/progress.ts'
import { type BuildCache, openBuildCache } from './cache.ts'
import type { Content, ContentBlob, ContentFields } from './content.ts'
import { EarlyUpload, MIN_EARLY_BYTES } from './early-upload.ts'
import { knownChunks, recordOf } from './known-chunks.ts'
import { isUnknownRoute } from './legacy/unsupported.ts'

const MIN_CACHED_BYTES = 512 * 1024

/**
 * Content that is chunked independently: a tar, a file, or a container image's blob, which may be in the fleet.
 * `sentChunks` counts the chunks that an early upload added to the daemon's store.
 */
export type MeasuredPart = { readonly refs: readonly ChunkRef[] } & (
  | { readonly tree: Tree; readonly cache: Pick<BuildCache, 'forget'> | undefined; readonly sentChunks?: number }
  | { readonly blob: ContentBlob }
  | { readonly storedIn: Digest }
)

/** Content whose chunks are known. It was either read locally (`parts`) or is already in the fleet (`stored`). */
export type Measured = { readonly fields: ContentFields & Partial<Pick<Manifest, 'labels' | 'provenance'>> } & (
  | { readonly parts: readonly MeasuredPart[] }
  | { readonly stored: Digest }
)

const sizeOf = (refs: readonly ChunkRef[]): number => refs.reduce((sum, { length }) => sum + length, 0)

export interface MeasureOptions {
  /**
   * Whether the caller expects to upload the content. If so, the upload of a large tree starts while the tree is still
   * being read.
   */
  readonly uploadsEarly?: boolean
}

/** Finds the chunks of the content, reading only what has changed since its last build. Needs no daemon. */
export async function measure(context: Context, content: Content, options: MeasureOptions = {}): Promise<Measured> {
  const meter = createMeter(context, 'reading')
  const total = content.kind === 'oci' ? content.blobs.reduce((sum, { size }) => sum + size, 0) : content.size
  let done = 0
  const onChunk = ({ length }: ChunkRef): void => {
    done += length
    meter.update(done, total)
  }
  const parts: MeasuredPart[] = []
  try {
    if (content.kind !== 'oci') parts.push(await measureTree(context, content, options, onChunk))
    else for (const blob of content.blobs) parts.push(await measureBlob(context, blob, onChunk))
  } finally {
    meter.clear()
  }
  return { fields: fieldsOf(content, parts), parts }
}

async function measureTree(
  context: Context,
  tree: Extract<Content, Tree>,
  { uploadsEarly = false }: MeasureOptions,
  onChunk: (ref: ChunkRef) => void,
): Promise<MeasuredPart> {
  const { signal, terminal } = context
  const cache = tree.location === undefined ? undefined : openBuildCache(terminal.env, tree.kind, tree.location)
  const previous = await cache?.load()
  const refs: ChunkRef[] = []
  const early = uploadsEarly && tree.size >= MIN_EARLY_BYTES ? new EarlyUpload(context.client, tree.size) : undefined
  try {
    for await (const { ref, bytes } of cutTree(tree, signal, previous && knownChunks(previous, tree.parts))) {
      refs.push(ref)
      onChunk(ref)
      if (bytes !== undefined) await early?.add(ref, bytes)
    }
  } finally {
    await early?.close()
  }
  // Do not cache small sources. Rereading them is faster than using the cache, and they would evict more useful
  // entries.
  if (tree.size >= MIN_CACHED_BYTES) await cache?.save(recordOf(tree.parts, refs))
  return { refs, tree, cache, sentChunks: early?.newChunks ?? 0 }
}

async function measureBlob(
  { signal }: Context,
  blob: ContentBlob,
  onChunk: (ref: ChunkRef) => void,
): Promise<MeasuredPart> {
  const refs: ChunkRef[] = []
  const hash = createHash('sha256')
  for await (const chunk of chunks(blob.bytes())) {
    signal.throwIfAborted()
    const ref = { digest: sha256(chunk), length: chunk.byteLength }
    refs.push(ref)
    hash.update(chunk)
    onChunk(ref)
  }
  if (hash.digest('hex') !== blob.digest)
    throw new FleetError('corrupt', `blob sha256:${blob.digest} of the container image does not match its digest`)
  return { refs, blob }
}

function fieldsOf(content: Content, parts: readonly MeasuredPart[]): ContentFields {
  const fields = { kind: content.kind, ...totalsOf(parts) }
  if (content.kind !== 'oci') return fields
  return { ...fields, blobs: content.blobs.map(({ digest }, at) => [digest, sizeOf(parts[at]!.refs)]) }
}

function totalsOf(parts: readonly MeasuredPart[]): Pick<ContentFields, 'size' | 'chunks' | 'index'> {
  const refs = parts.flatMap(part => part.refs)
  return { size: sizeOf(refs), chunks: refs.length, index: sha256(encodeIndex(refs)) }
}

/** Appends blobs to a container image. One that the fleet stores must have been measured with `listsChunks`. */
export function withBlobs(image: Measured, more: readonly { digest: Digest; part: MeasuredPart }[]): Measured {
  if (!('parts' in image)) throw new FleetError('internal', 'cannot add files to an image whose chunks are not known')
  const [blobs, parts] = [[...image.fields.blobs!], [...image.parts]]
  for (const { digest, part } of more) {
    if (blobs.some(([each]) => each === digest)) continue
    blobs.push([digest, sizeOf(part.refs)])
    parts.push(part)
  }
  if (blobs.length > LIMITS.blobs)
    throw new FleetError(
      'too-large',
      `the image's layers and the sources in run.files are more than ${LIMITS.blobs} together; mount directories instead of single files`,
    )
  return { fields: { ...image.fields, ...totalsOf(parts), blobs }, parts }
}

/** Like `measure`, for an image that the fleet already stores, such as one pushed to a member's registry. */
export async function measureStored(context: Context, reference: string, listsChunks = false): Promise<Measured> {
  const found = await findImage(context, reference).catch((error: unknown) => {
    // The lookup fails as ambiguous if several groups have a release with this version. If all of those releases have
    // the same files, the error's `sameFiles` names one to use.
    const { sameFiles } = toFleetError(error).detail
    if (typeof sameFiles !== 'string') throw error
    return findImage(context, sameFiles)
  })
  return measureKnown(context, found, listsChunks)
}

/** Like `measureStored`, for an image whose manifest the caller has. */
export async function measureKnown(
  context: Context,
  found: { readonly digest: Digest; readonly manifest: Manifest },
  listsChunks: boolean,
): Promise<Measured> {
  const { kind, size, chunks, index, blobs, labels } = found.manifest
  // Keep the labels that map a blob's digest to its SHA-512 alias, because they are part of the image's layout.
  const aliases = Object.entries(labels).filter(([key]) => blobs?.some(([digest]) => digest === key))
  const oci = blobs === undefined ? {} : { blobs, labels: Object.fromEntries(aliases) }
  const fields = { kind, size, chunks, index, ...oci }
  if (!listsChunks || blobs === undefined) return { fields, stored: found.digest }
  const own = await storedBlobs(context, found.digest, found.manifest)
  return withBlobs({ fields: { ...fields, blobs: [] }, parts: [] }, own)
}

/** Lists the chunks of each blob of a stored container image. If it is a release, its mounted files are left out. */
async function storedBlobs(
  { client }: Context,
  source: Digest,
  manifest: Manifest,
): Promise<{ digest: Digest; part: MeasuredPart }[]> {
  const { index } = await client
    .stream('POST /v1/uploads/base', { body: { source, fetch: false } }, () => undefined)
    .catch(cause => {
      if (!isUnknownRoute(cause)) throw cause
      const message = 'the daemon is too old to add run.files to a fleet:// image; upgrade fleetd on its host'
      throw new FleetError('refused', message, { cause })
    })
  const refs = openIndex(Buffer.from(index, 'base64url'), manifest)
  const mounted = settings.sourcesOf(manifest.release?.run).map(({ digest }) => digest)
  let end = 0
  return manifest.blobs!.flatMap(([digest, size]) => {
    const start = end
    for (let left = size; left > 0 && end < refs.length;) left -= refs[end++]!.length
    return mounted.includes(digest) ? [] : { digest, part: { refs: refs.slice(start, end), storedIn: source } }
  })
}

/**
 * Finds an image on the daemon or in any member's registry. A daemon that is too old to support uploads searches only
 * its own images.
 */
export function findImage({ client }: Context, image: string): Promise<{ digest: Digest; manifest: Manifest }> {
  return client
    .stream('GET /v1/uploads/source', { query: { image } }, () => undefined)
    .catch(error => {
      if (!isUnknownRoute(error)) throw error
      return client.call('GET /v1/images/:ref', { params: { ref: image } })
    })
}

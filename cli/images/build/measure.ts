import { createHash } from 'node:crypto'
import {
  type ChunkRef,
  chunks,
  type Digest,
  encodeIndex,
  FleetError,
  type Manifest,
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

/** Content that is chunked independently: a tar, a file, or one blob of a container image. */
export type MeasuredPart = { readonly refs: readonly ChunkRef[] } & (
  | { readonly tree: Tree; readonly cache: BuildCache | undefined }
  | { readonly blob: ContentBlob }
)

/** Content whose chunks are known. It was either read locally (`parts`) or is already in the fleet (`stored`). */
export type Measured = { readonly fields: ContentFields & Partial<Pick<Manifest, 'labels'>> } & (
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
  return { refs, tree, cache }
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
  const refs = parts.flatMap(part => part.refs)
  const fields = { kind: content.kind, size: sizeOf(refs), chunks: refs.length, index: sha256(encodeIndex(refs)) }
  if (content.kind !== 'oci') return fields
  return { ...fields, blobs: content.blobs.map(({ digest }, at) => [digest, sizeOf(parts[at]!.refs)]) }
}

/** Like `measure`, for an image that the fleet already stores, such as one pushed to a member's registry. */
export async function measureStored(context: Context, reference: string): Promise<Measured> {
  const found = await findImage(context, reference).catch((error: unknown) => {
    // The lookup fails as ambiguous if several groups have a release with this version. If all of those releases have
    // the same files, the error's `sameFiles` names one to use.
    const { sameFiles } = toFleetError(error).detail
    if (typeof sameFiles !== 'string') throw error
    return findImage(context, sameFiles)
  })
  const { kind, size, chunks, index, blobs, labels } = found.manifest
  // Keep the labels that map a blob's digest to its SHA-512 alias, because they are part of the image's layout.
  const aliases = Object.entries(labels).filter(([key]) => blobs?.some(([digest]) => digest === key))
  const oci = blobs === undefined ? {} : { blobs, labels: Object.fromEntries(aliases) }
  return { fields: { kind, size, chunks, index, ...oci }, stored: found.digest }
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

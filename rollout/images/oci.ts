import { createHash } from 'node:crypto'
import { chmod, mkdir, open } from 'node:fs/promises'
import { join } from 'node:path'
import {
  type ChunkRef,
  type Digest,
  encodeIndex,
  encodeManifest,
  FleetError,
  type Manifest,
  sha256,
} from '../../protocol/index.ts'
import { parseDocument } from './oci-document.ts'
import type { ChunkReader, ImageCatalog, StoredImage } from './store.ts'

/** An OCI blob: its digest and its chunks. */
export interface OciBlob {
  readonly digest: Digest
  readonly refs: readonly ChunkRef[]
}

/** A blob's range in its image's index, from `from` (inclusive) to `to` (exclusive). */
export interface Span {
  readonly digest: Digest
  readonly size: number
  readonly from: number
  readonly to: number
}

/** Adds an image of kind `oci` from blobs that are already stored. The first blob is its OCI manifest or index. */
export async function addOciImage(
  store: ImageCatalog,
  name: string,
  version: string,
  blobs: readonly OciBlob[],
): Promise<StoredImage> {
  const refs = blobs.flatMap(blob => blob.refs)
  const index = encodeIndex(refs)
  const sizeOf = (of: readonly ChunkRef[]): number => of.reduce((sum, { length }) => sum + length, 0)
  const manifest: Manifest = {
    format: 1,
    name,
    version,
    kind: 'oci',
    blobs: blobs.map(blob => [blob.digest, sizeOf(blob.refs)]),
    size: sizeOf(refs),
    chunks: refs.length,
    index: sha256(index),
    labels: {},
    provenance: {},
    requires: {},
    barrier: false,
    reversible: true,
  }
  const bytes = encodeManifest(manifest)
  return store.addImage(sha256(bytes), bytes, index)
}

/** Locates the blobs of an image, in order. Throws `corrupt` if one does not end on a chunk boundary. */
export function spansOf({ manifest, index }: Pick<StoredImage, 'manifest' | 'index'>): Span[] {
  let at = 0
  return (manifest.blobs ?? []).map(([digest, size]) => {
    const from = at
    let left = size
    while (left > 0 && at < index.length) left -= index[at++]!.length
    if (left !== 0)
      throw new FleetError(
        'corrupt',
        `blob ${digest.slice(0, 12)} of ${manifest.name}:${manifest.version} does not end on a chunk boundary`,
      )
    return { digest, size, from, to: at }
  })
}

/**
 * Writes an image of kind `oci` into an empty directory as an OCI image layout (image-spec, image-layout.md) and syncs
 * it. skopeo and podman read it as `oci:DIRECTORY`. Throws `corrupt` if a blob does not match its digest.
 */
export async function unpackLayout(
  store: ChunkReader,
  image: StoredImage,
  directory: string,
  signal: AbortSignal,
): Promise<void> {
  const folder = join(directory, 'blobs/sha256')
  await mkdir(folder, { recursive: true })
  for (const path of [folder, join(directory, 'blobs')]) await chmod(path, 0o755)
  const spans = spansOf(image)
  for (const span of spans) {
    const hash = createHash('sha256')
    await write(join(folder, span.digest), async function* () {
      for (const ref of image.index.slice(span.from, span.to)) {
        signal.throwIfAborted()
        const chunk = await store.get(ref.digest)
        if (chunk === undefined)
          throw new FleetError(
            'not-found',
            `chunk ${ref.digest.slice(0, 12)} is not on this host; fetch the image first`,
          )
        hash.update(chunk.bytes)
        yield chunk.bytes
      }
    })
    if (hash.digest('hex') !== span.digest)
      throw new FleetError(
        'corrupt',
        `blob ${span.digest.slice(0, 12)} of ${image.manifest.name}:${image.manifest.version} does not match its digest`,
      )
  }
  for (const [path, content] of await layoutFiles(store, image)) await write(join(directory, path), [content])
  for (const path of [folder, join(directory, 'blobs'), directory]) await sync(path)
}

/** The layout's metadata files: `oci-layout` and `index.json`. */
export async function layoutFiles(store: ChunkReader, image: StoredImage): Promise<[string, Uint8Array][]> {
  const { digest, size, from, to } = spansOf(image)[0]!
  const root: Uint8Array[] = []
  for (const ref of image.index.slice(from, to)) {
    const chunk = await store.get(ref.digest)
    if (chunk === undefined)
      throw new FleetError('not-found', `chunk ${ref.digest.slice(0, 12)} is not on this host; fetch the image first`)
    root.push(chunk.bytes)
  }
  const { mediaType } = parseDocument(Buffer.concat(root))
  const annotations = { 'org.opencontainers.image.ref.name': image.manifest.version }
  const manifests = [{ mediaType, digest: `sha256:${digest}`, size, annotations }]
  return [
    ['oci-layout', Buffer.from(JSON.stringify({ imageLayoutVersion: '1.0.0' }))],
    ['index.json', Buffer.from(JSON.stringify({ schemaVersion: 2, manifests }))],
  ]
}

/** Creates and syncs a world-readable file. */
async function write(path: string, content: Iterable<Uint8Array> | (() => AsyncIterable<Uint8Array>)): Promise<void> {
  const file = await open(path, 'wx', 0o644)
  try {
    for await (const piece of typeof content === 'function' ? content() : content) await file.writeFile(piece)
    await file.chmod(0o644)
    await file.sync()
  } finally {
    await file.close()
  }
}

async function sync(path: string): Promise<void> {
  const handle = await open(path, 'r')
  try {
    await handle.sync()
  } finally {
    await handle.close()
  }
}

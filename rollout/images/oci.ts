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
  /** `sha512:HEX`, if a manifest refers to the blob by that digest. */
  readonly alias?: string | undefined
}

/** A blob's range in its image's index, from `from` (inclusive) to `to` (exclusive). */
export interface Span {
  readonly digest: Digest
  readonly size: number
  readonly from: number
  readonly to: number
}

/** The maximum number of sha512 aliases per image. This many fit even in a manifest that is at the blob limit. */
export const MAX_ALIASES = 128

/**
 * Returns a blob's `sha512:HEX` alias, if any. Blobs are stored by SHA-256 and aliases are ordinary image labels, so a
 * daemon that knows only SHA-256 can still store and replicate the image.
 */
export function aliasOf({ labels }: Pick<Manifest, 'labels'>, blob: Digest): string | undefined {
  const alias = labels[blob]
  return alias !== undefined && /^sha512:[0-9a-f]{128}$/.test(alias) ? alias : undefined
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
    labels: Object.fromEntries(blobs.flatMap(({ digest, alias }) => (alias === undefined ? [] : [[digest, alias]]))),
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
        `image ${manifest.name}:${manifest.version} is corrupt: blob ${digest.slice(0, 12)} does not end on a chunk boundary`,
      )
    return { digest, size, from, to: at }
  })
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

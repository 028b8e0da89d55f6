import {
  type ChunkRef,
  type Digest,
  encodeIndex,
  encodeIndexDelta,
  FleetError,
  INDEX_ENTRY_BYTES,
  indexPart,
  SHORT_NAME_BYTES,
  shortNames,
} from '../../../protocol/index.ts'
import type { ImageCatalog, StoredImage } from '../../../rollout/index.ts'
import {
  decodeManifestRequest,
  encodeManifestResponse,
  INDEX_PART_BYTES,
  type ManifestRequest,
  type ManifestResponse,
  SHORT_NAMES_PER_PART,
} from './wire.ts'

/** The maximum number of index entries compared for one request. It limits how long the event loop is blocked. */
const MAX_COMPARED_ENTRIES = 200_000

/** Answers a request for an image's metadata. Throws `not-found` unless the image is here and trusted. */
export async function describeImage(
  { store, vouched }: { readonly store: ImageCatalog; readonly vouched: (image: Digest) => boolean },
  body: Uint8Array,
): Promise<Uint8Array> {
  const request = decodeManifestRequest(body)
  const image = store.image(request.image)
  const isTrusted = image !== undefined && (image.endorsement !== undefined || vouched(image.digest))
  const manifest = isTrusted ? await store.manifestBytes(image.digest) : undefined
  if (image === undefined || manifest === undefined)
    throw new FleetError('not-found', 'this node does not have the requested image')
  return encodeManifestResponse({
    manifest,
    endorsement: image.endorsement ?? new Uint8Array(),
    ...(indexAsDelta(store, image, request) ?? indexResponse(image.index, request)),
  })
}

/**
 * Delta-encodes the index against whichever of the caller's image versions gives the smallest delta. Returns undefined
 * if no delta fits in a response.
 */
function indexAsDelta(
  store: ImageCatalog,
  image: StoredImage,
  { bases }: ManifestRequest,
): Pick<ManifestResponse, 'part' | 'short' | 'base'> | undefined {
  if (bases === undefined) return undefined
  const names = Buffer.from(bases).toString('hex')
  let best: { part: Uint8Array; short: false; base: Digest } | undefined
  let compared = 0
  for (const { digest, manifest, index } of store.images().toReversed()) {
    if (manifest.name !== image.manifest.name || !names.includes(digest.slice(0, 2 * SHORT_NAME_BYTES))) continue
    compared += index.length + image.index.length
    if (compared > MAX_COMPARED_ENTRIES) break
    const part = encodeIndexDelta(image.index, index)
    if (part.byteLength < (best?.part.byteLength ?? INDEX_PART_BYTES)) best = { part, short: false, base: digest }
  }
  return best
}

/** Returns the requested portion of an index, at most INDEX_PART_BYTES. */
export function indexResponse(
  index: readonly ChunkRef[],
  { part, short, runs }: Pick<ManifestRequest, 'part' | 'short' | 'runs'>,
): Pick<ManifestResponse, 'part' | 'short'> {
  if (runs.length > 0) return { part: encodeIndex(chunksIn(index, runs)), short: false }
  if (short)
    return { part: shortNames(index, part * SHORT_NAMES_PER_PART, (part + 1) * SHORT_NAMES_PER_PART), short: true }
  return { part: indexPart(index, part * INDEX_PART_BYTES, (part + 1) * INDEX_PART_BYTES), short: false }
}

function chunksIn(index: readonly ChunkRef[], runs: ManifestRequest['runs']): ChunkRef[] {
  const most = Math.floor(INDEX_PART_BYTES / INDEX_ENTRY_BYTES)
  const chunks: ChunkRef[] = []
  for (const [first, count] of runs)
    for (const ref of index.slice(first, first + Math.min(count, most - chunks.length))) chunks.push(ref)
  return chunks
}

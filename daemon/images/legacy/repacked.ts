// fleetctl 0.2 preserves private file modes and the mtimes of Python files, which 0.1 discarded. Building the same
// files with both versions therefore yields two images with the same name and version. This file chooses between such
// duplicates, which can appear for as long as 0.2 is in use.
import { createHash } from 'node:crypto'
import { type Digest, ENDORSEMENT, encodeManifest, type FleetId, open, sha256 } from '../../../protocol/index.ts'
import { type ChunkReader, contentOf, type ImageCatalog, type StoredImage } from '../../../rollout/index.ts'

const BLOCK_BYTES = 512
/** The start and end offsets of fields in a tar header. */
const FIELDS = { mode: [100, 108], size: [124, 136], mtimeAndChecksum: [136, 156] } as const

type Store = ChunkReader & ImageCatalog

/**
 * Returns the most recently signed image if `reference` matches several builds of the same files. The builds may differ
 * only in mtimes and in whether other users can read a file.
 */
export async function lastOfRepacked(
  store: Store,
  fleet: FleetId,
  reference: string,
  signal: AbortSignal,
): Promise<StoredImage | undefined> {
  const images = store.images().filter(({ manifest }) => `${manifest.name}:${manifest.version}` === reference)
  if (images.length < 2 || !images.every(image => isWholeTree(store, image))) return undefined
  if (new Set(images.map(descriptionOf)).size > 1) return undefined
  const hashes = new Set<string>()
  for (const { digest } of images) if (hashes.add(await hashOfFiles(store, digest, signal)).size > 1) return undefined
  const signedAt = ({ endorsement }: StoredImage): number =>
    endorsement === undefined ? 0 : open(ENDORSEMENT, fleet, endorsement).clock
  return images.reduce((last, image) => (signedAt(image) > signedAt(last) ? image : last))
}

const isWholeTree = (store: Store, { manifest, index }: StoredImage): boolean =>
  manifest.kind === 'tree' && index.every(({ digest }) => store.has(digest))

/** Hashes an image's manifest, ignoring how the content is split into chunks. */
const descriptionOf = ({ manifest }: StoredImage): Digest =>
  sha256(encodeManifest({ ...manifest, chunks: 0, index: '' as Digest }))

/** Hashes an image's tar content, ignoring mtimes and the permission bits for group and others. */
async function hashOfFiles(store: Store, digest: Digest, signal: AbortSignal): Promise<string> {
  const hash = createHash('sha256')
  let rest = Buffer.alloc(0)
  /** The offset of the next tar header, relative to the start of `rest`. */
  let nextHeader = 0
  for await (const chunk of contentOf(store, digest)) {
    signal.throwIfAborted()
    const bytes = Buffer.concat([rest, chunk])
    const whole = bytes.byteLength - (bytes.byteLength % BLOCK_BYTES)
    while (nextHeader < whole) nextHeader += BLOCK_BYTES + stripHeader(bytes.subarray(nextHeader))
    hash.update(bytes.subarray(0, whole))
    rest = bytes.subarray(whole)
    nextHeader -= whole
  }
  return hash.update(rest).digest('hex')
}

/** Erases the mtime, checksum and non-owner permissions from a tar header. Returns the entry's padded content size. */
function stripHeader(header: Buffer): number {
  const octal = ([start, end]: readonly [number, number]): number =>
    Math.max(0, Number.parseInt(header.toString('latin1', start, end), 8) || 0)
  const isBase256 = header[FIELDS.size[0]] === 0x80
  const size = isBase256 ? Number(header.readBigUInt64BE(FIELDS.size[0] + 4)) : octal(FIELDS.size)
  header.fill(octal(FIELDS.mode) >> 6, ...FIELDS.mode).fill(0, ...FIELDS.mtimeAndChecksum)
  return Math.ceil(size / BLOCK_BYTES) * BLOCK_BYTES
}

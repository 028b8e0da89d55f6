// fleetctl 0.2 keeps private modes and Python mtimes, which 0.1 dropped. A script that ran with both has left two images
// of the same files under one name and version, and 0.2 may still add such an image today.
import { createHash } from 'node:crypto'
import { type Digest, ENDORSEMENT, encodeManifest, type FleetId, open, sha256 } from '../../../protocol/index.ts'
import { type ChunkReader, contentOf, type ImageCatalog, type StoredImage } from '../../../rollout/index.ts'

const BLOCK_BYTES = 512
/** Fields of a tar header, each as its start and end. */
const FIELDS = { mode: [100, 108], size: [124, 136], mtimeAndChecksum: [136, 156] } as const

type Store = ChunkReader & ImageCatalog

/** If `reference` names several images that differ only in private modes and mtimes, the one that was signed last. */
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

/** All of the manifest but how the content is cut. */
const descriptionOf = ({ manifest }: StoredImage): Digest =>
  sha256(encodeManifest({ ...manifest, chunks: 0, index: '' as Digest }))

/** Hashes a canonical tar without its times, and without what its modes give to other users. */
async function hashOfFiles(store: Store, digest: Digest, signal: AbortSignal): Promise<string> {
  const hash = createHash('sha256')
  let rest = Buffer.alloc(0)
  /** From the start of `rest`. */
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

/** Returns the padded size of the member's content. */
function stripHeader(header: Buffer): number {
  const octal = ([start, end]: readonly [number, number]): number =>
    Math.max(0, Number.parseInt(header.toString('latin1', start, end), 8) || 0)
  const isBase256 = header[FIELDS.size[0]] === 0x80
  const size = isBase256 ? Number(header.readBigUInt64BE(FIELDS.size[0] + 4)) : octal(FIELDS.size)
  header.fill(octal(FIELDS.mode) >> 6, ...FIELDS.mode).fill(0, ...FIELDS.mtimeAndChecksum)
  return Math.ceil(size / BLOCK_BYTES) * BLOCK_BYTES
}

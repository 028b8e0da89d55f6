import type { ChunkRef } from '../../../protocol/index.ts'
import { type ChunkReader, type ImageCatalog, positionsNotIn, type StoredImage } from '../../../rollout/index.ts'
import { looksCompressible } from '../transfer/compression.ts'
import { MAX_BASES } from './wire.ts'

const MIB = 1024 * 1024

/**
 * The smallest and largest change, in bytes, that is sent as a patch on unrestricted (`free`) and limited (`scarce`)
 * links. On an unrestricted link, plain chunks are faster outside this range: a small change arrives before the patch
 * worker has started, and a large patch takes too long to compute, at about 15 MiB/s.
 */
const CHANGE_BYTES = { free: { min: MIB / 4, max: 32 * MIB }, scarce: { min: 1, max: 1024 * MIB } } as const
/**
 * How many of the old image's chunks that the new image lacks are sampled, to detect compressed or encrypted content.
 */
const SAMPLED_CHUNKS = 8
/**
 * The maximum number of earlier versions considered as a patch base. Comparing a version requires a scan of its chunk
 * index.
 */
const MAX_COMPARED = 16

/** Whether a change of this size should be sent as a patch. `scarce` means a rate-limited or cross-zone link. */
export function isWorthPatching(changedBytes: number, scarce: boolean): boolean {
  const { min, max } = CHANGE_BYTES[scarce ? 'scarce' : 'free']
  return changedBytes >= min && changedBytes <= max
}

/** The size of the distinct chunks of `index` that `other` does not have. */
export const bytesNotIn = (index: readonly ChunkRef[], other: readonly ChunkRef[]): number =>
  positionsNotIn(index, other).reduce((sum, at) => sum + index[at]!.length, 0)

/**
 * Whether it is worth the sender's effort to compute a patch. Unlike `isWorthPatching`, also counts the cost of reading
 * the old chunks that the new image replaces.
 */
export const isWorthComputing = (addedBytes: number, replacedBytes: number, scarce: boolean): boolean =>
  addedBytes > 0 && isWorthPatching(Math.max(addedBytes, replacedBytes / 4), scarce)

export const isComplete = (store: Pick<ChunkReader, 'has'>, { index }: StoredImage): boolean =>
  index.every(({ digest }) => store.has(digest))

/** Lists the candidate bases for a patch to `image`, best first: complete local images that have the same name. */
export async function basesFor(
  store: Pick<ChunkReader & ImageCatalog, 'has' | 'read' | 'images'>,
  image: StoredImage,
  missingBytes: number,
): Promise<StoredImage[]> {
  const bases = store
    .images()
    .filter(other => other.manifest.name === image.manifest.name && other.digest !== image.digest)
    .slice(-MAX_COMPARED)
    .reverse()
    .filter(base => isComplete(store, base))
    .map(base => ({ base, changedBytes: bytesNotIn(image.index, base.index) }))
    // Skip a base whose patch would consist mostly of chunks that this host already has.
    .filter(({ changedBytes }) => changedBytes <= 4 * missingBytes)
    .sort((a, b) => a.changedBytes - b.changedBytes)
    .slice(0, MAX_BASES)
    .map(({ base }) => base)
  return bases[0] !== undefined && (await replacesPlainContent(store, image, bases[0])) ? bases : []
}

/**
 * Whether the chunks of `base` that `image` no longer has look compressible. For compressed or encrypted content, a
 * whole-image patch saves no more than reusing unchanged chunks and sending per-chunk deltas.
 */
async function replacesPlainContent(
  store: Pick<ChunkReader, 'read'>,
  image: StoredImage,
  base: StoredImage,
): Promise<boolean> {
  const replaced = positionsNotIn(base.index, image.index)
  const step = Math.ceil(replaced.length / SAMPLED_CHUNKS)
  let [sampled, plain] = [0, 0]
  for (let at = step >> 1; at < replaced.length; at += step) {
    const bytes = await store.read(base.index[replaced[at]!]!.digest)
    sampled += bytes?.byteLength ?? 0
    if (bytes !== undefined && looksCompressible(bytes)) plain += bytes.byteLength
  }
  return plain > sampled / 10
}

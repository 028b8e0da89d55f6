import type { ChunkRef } from '../../../protocol/index.ts'
import { type ChunkReader, type ImageCatalog, positionsNotIn, type StoredImage } from '../../../rollout/index.ts'
import { looksCompressible } from '../transfer/compression.ts'
import { MAX_BASES } from './wire.ts'

const MIB = 1024 * 1024

/**
 * The sizes of a change that are worth a patch. Computing one takes about a second for 15 MiB. On a free link a smaller
 * change arrives before a thread has started, and a larger one sooner as chunks.
 */
const CHANGE_BYTES = { free: { min: MIB / 4, max: 32 * MIB }, scarce: { min: 1, max: 1024 * MIB } } as const
/** Chunks that are sampled to see whether the replaced content is compressed or encrypted. */
const SAMPLED_CHUNKS = 8
/** Earlier versions that are compared with an image, which takes a pass over the index of each. */
const MAX_COMPARED = 16

/** `scarce`: the link is limited, or leaves the zone. */
export function isWorthPatching(changedBytes: number, scarce: boolean): boolean {
  const { min, max } = CHANGE_BYTES[scarce ? 'scarce' : 'free']
  return changedBytes >= min && changedBytes <= max
}

/** The size of the distinct chunks of `index` that `other` does not have. */
export const bytesNotIn = (index: readonly ChunkRef[], other: readonly ChunkRef[]): number =>
  positionsNotIn(index, other).reduce((sum, at) => sum + index[at]!.length, 0)

/** The sender's side of `isWorthPatching`. It also has to read the chunks that were replaced. */
export const isWorthComputing = (addedBytes: number, replacedBytes: number, scarce: boolean): boolean =>
  addedBytes > 0 && isWorthPatching(Math.max(addedBytes, replacedBytes / 4), scarce)

export const isComplete = (store: Pick<ChunkReader, 'has'>, { index }: StoredImage): boolean =>
  index.every(({ digest }) => store.has(digest))

/** The complete images of the same name from which a patch could bring `missingBytes` of an image, best first. */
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
    // Otherwise most of the patch would be chunks that this host already has.
    .filter(({ changedBytes }) => changedBytes <= 4 * missingBytes)
    .sort((a, b) => a.changedBytes - b.changedBytes)
    .slice(0, MAX_BASES)
    .map(({ base }) => base)
  return bases[0] !== undefined && (await replacesPlainContent(store, image, bases[0])) ? bases : []
}

/** Two versions of compressed or encrypted content have nothing in common beyond their chunks and what hints find. */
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

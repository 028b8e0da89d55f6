import type { Digest } from '../../../protocol/index.ts'
import { type ImageDifference, run } from './difference.job.ts'
import { chunkCalls, type ImageSource, layoutOf } from './source.ts'

/** Compares the unpacked content of two images, reading both in full. Throws `not-found` if a chunk is missing. */
export async function differenceOf(
  store: ImageSource,
  from: Digest,
  to: Digest,
  signal: AbortSignal,
): Promise<ImageDifference> {
  const had = new Set(store.image(from)?.index.map(({ digest }) => digest))
  const missing = new Map(
    store.image(to)?.index.flatMap(({ digest, length }) => (had.has(digest) ? [] : [[digest, length] as const])),
  )
  const lacking = { chunks: missing.size, bytes: [...missing.values()].reduce((sum, length) => sum + length, 0) }
  if (from === to) return { changes: [], total: 0, lacking }
  const images = { from: await layoutOf(store, from), to: await layoutOf(store, to) }
  return { ...(await run(images, chunkCalls(store), signal)), lacking }
}

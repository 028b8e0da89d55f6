import type { Digest } from '../../../protocol/index.ts'
import type { Arrivals } from '../arrivals.ts'
import { type ImageDifference, run as runDifference } from './difference.job.ts'
import type { Donor } from './donor.ts'
import { run as runDrift } from './drift.job.ts'
import { type Drift, findDrift, type ListingUse } from './drift.ts'
import { hasFewEntries, isSmall } from './small-work.ts'
import { chunkCalls, type ImageSource, layoutOf } from './source.ts'
import { run as runUnpack } from './unpack.job.ts'
import { type Unpacked, unpack } from './unpack.ts'

interface UnpackOptions {
  readonly signal: AbortSignal
  readonly donor?: Donor | undefined
  /**
   * The image's download, if any. Unpacking waits for its chunks and, since they are verified on arrival, does not hash
   * them again.
   */
  readonly arrivals?: Arrivals | undefined
}

/**
 * Unpacks an image into a directory: a tree as it is, a single file under the name `image`, and a container image as an
 * OCI image layout. The directory must be empty, unless the donor has a `trash`. Call `seal` to make the result durable.
 * No entry is written outside the directory.
 * Throws `refused` for an entry that escapes the directory, has an unsupported type, is a duplicate, precedes its
 * parent, or has a name that is too long or not UTF-8.
 */
export async function unpackImage(
  store: ImageSource,
  digest: Digest,
  directory: string,
  { signal, donor, arrivals }: UnpackOptions,
): Promise<Unpacked> {
  // Wait for the first chunk, because a container image's layout is read from its first blob.
  await arrivals?.until(store.image(digest)?.index.slice(0, 1) ?? [], signal)
  const image = await layoutOf(store, digest)
  const calls = chunkCalls(store, { arrivals, before: chunks => arrivals?.until(chunks, signal) })
  return (isSmall(image) ? unpack : runUnpack)({ image, directory, donor }, calls, signal)
}

export interface DriftOptions {
  readonly signal: AbortSignal
  /** Paths that the program may write to, including everything below them. */
  readonly ignore: readonly string[]
  /** Awaited with the size of each read, to limit the I/O rate. */
  readonly throttle: (bytes: number) => Promise<void>
  readonly listing?: ListingUse | undefined
}

/**
 * Compares a sealed slot with its image: content, types, links, modes, and missing or extra paths. Unless a listing
 * is used, the expected state is read from the store's verified chunks, so no file next to the slot has to be trusted.
 * Throws `not-found` if a chunk that it needs is missing.
 */
export async function driftOf(
  store: ImageSource,
  digest: Digest,
  directory: string,
  { signal, ignore, throttle, listing }: DriftOptions,
): Promise<Drift> {
  // Count each chunk twice for rate limiting, since the same bytes are also read from the slot.
  const calls = chunkCalls(store, {
    before: chunks => throttle(2 * chunks.reduce((sum, { length }) => sum + length, 0)),
  })
  const image = await layoutOf(store, digest)
  const scan = isSmall(image) && hasFewEntries(directory) ? findDrift : runDrift
  return scan({ image, directory, ignore, listing }, calls, signal)
}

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
  return { ...(await runDifference(images, chunkCalls(store), signal)), lacking }
}

import type { Digest } from '../../../protocol/index.ts'
import { type Drift, run } from './drift.job.ts'
import { chunkCalls, type ImageSource, layoutOf } from './source.ts'

export interface DriftOptions {
  readonly signal: AbortSignal
  /** Paths that the program may write to, including everything below them. */
  readonly ignore: readonly string[]
  /** Awaited with the size of each read, to limit the I/O rate. */
  readonly pace: (bytes: number) => Promise<void>
}

/**
 * Compares a sealed slot with its image: content, types, links, modes, and missing or extra paths. The reference is the
 * store's verified chunks, so no file next to the slot has to be trusted. Throws `not-found` if a chunk is missing.
 */
export async function driftOf(
  store: ImageSource,
  digest: Digest,
  directory: string,
  { signal, ignore, pace }: DriftOptions,
): Promise<Drift> {
  // Each byte of the image is compared with one of the slot.
  const calls = chunkCalls(store, bytes => pace(2 * bytes))
  return run({ image: await layoutOf(store, digest), directory, ignore }, calls, signal)
}

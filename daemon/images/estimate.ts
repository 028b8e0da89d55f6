// Predicts the size of a download by running the real transfer encoders and discarding their output.

import pLimit from 'p-limit'
import { FleetError, makePatch as makeChunkPatch, type TransferEstimate, toFleetError } from '../../protocol/index.ts'
import { type ChunkReader, encodeWindow, makePatch, positionsNotIn, type StoredImage } from '../../rollout/index.ts'
import { MAX_PATCH_BYTES } from './patches/cache.ts'
import { basesFor, bytesNotIn, isComplete, isWorthComputing, isWorthPatching } from './patches/policy.ts'
import { isWorthSending, patchMessage } from './transfer/chunk-sender.ts'
import { compress, looksCompressible } from './transfer/compression.ts'
import { SAMPLE_BYTES as ALWAYS_COMPRESSED_BYTES } from './transfer/compression-policy.ts'
import { createDeltaHints } from './transfer/delta-hints.ts'

/** The maximum number of unpatched chunks to encode as a sample. The total size is extrapolated from the sample. */
const MAX_SAMPLED_CHUNKS = 256

/** Runs one estimate at a time, because computing a patch takes a worker thread and its memory. */
const oneAtATime = pLimit(1)

interface Upgrade {
  readonly store: ChunkReader
  readonly base: StoredImage
  readonly image: StoredImage
  readonly signal: AbortSignal
}

/**
 * Estimates the bytes transferred to upgrade a host from `base` to `image`, from a peer that has both. It encodes at
 * most one patch and a sample of chunks. Returns null if a chunk of either image is missing or damaged.
 */
export function estimateTransfer(upgrade: Upgrade): Promise<TransferEstimate | null> {
  const { store, base, image, signal } = upgrade
  return oneAtATime(async () => {
    signal.throwIfAborted()
    if (!isComplete(store, base) || !isComplete(store, image)) return null
    try {
      return await estimate(upgrade)
    } catch (error) {
      if (['not-found', 'corrupt'].includes(toFleetError(error).code)) return null
      throw error
    }
  })
}

async function estimate(upgrade: Upgrade): Promise<TransferEstimate> {
  const added = positionsNotIn(upgrade.image.index, upgrade.base.index)
  const isPatchedIfScarce = await isPatched(upgrade, true)
  const scarce = isPatchedIfScarce ? await withPatch(upgrade, added) : await asChunks(upgrade, added)
  const free = isPatchedIfScarce && !(await isPatched(upgrade, false)) ? await asChunks(upgrade, added) : scarce
  return { bytes: scarce.minBytes, fastLink: free }
}

/** Whether a real transfer would use a patch, which both the receiver and the sender must consider worthwhile. */
async function isPatched({ store, base, image }: Upgrade, scarce: boolean): Promise<boolean> {
  const [added, replaced] = [bytesNotIn(image.index, base.index), bytesNotIn(base.index, image.index)]
  if (!isWorthPatching(added, scarce) || !isWorthComputing(added, replaced, scarce)) return false
  return (await basesFor(holding(store, base), image, added)).length > 0
}

/** Simulates a receiver's store that lists only the image `base`, for choosing patch bases and delta hints. */
const holding = (store: ChunkReader, base: StoredImage) => ({
  has: store.has.bind(store),
  read: store.read.bind(store),
  images: () => [base],
})

type Range = TransferEstimate['fastLink']

async function withPatch(upgrade: Upgrade, added: readonly number[]): Promise<Range> {
  const { store, base, image, signal } = upgrade
  const left = new Set(added)
  let patchBytes = 0
  await makePatch(
    store,
    { image: image.index, base: base.index },
    {
      similarOnly: true,
      signal,
      async emit(window) {
        const { byteLength } = encodeWindow(window)
        if (patchBytes + byteLength > MAX_PATCH_BYTES) return false
        patchBytes += byteLength
        for (const at of window.targets) left.delete(at)
        return true
      },
    },
  )
  const { minBytes, maxBytes } = await asChunks(upgrade, [...left])
  return { minBytes: patchBytes + minBytes, maxBytes: patchBytes + maxBytes }
}

/**
 * Estimates a range for the bytes needed to send these chunks. The minimum assumes delta encoding and compression. The
 * maximum assumes neither, as on a very fast link.
 */
async function asChunks({ store, base, image, signal }: Upgrade, positions: readonly number[]): Promise<Range> {
  const hints = createDeltaHints(image, holding(store, base))
  const encodedSize = async (at: number, chunk: Uint8Array): Promise<number> => {
    const like = await hints.like(at)
    const patch = like && makeChunkPatch(chunk, like.salt, like.names)
    if (isWorthSending(patch, chunk)) {
      const { bytes } = await patchMessage(at, patch, true)
      hints.paid(chunk.byteLength - bytes.byteLength)
      return bytes.byteLength
    }
    const packed = looksCompressible(chunk) ? await compress(chunk) : undefined
    return (packed ?? chunk).byteLength
  }

  const count = Math.min(positions.length, MAX_SAMPLED_CHUNKS)
  const sample = { plain: 0, encoded: 0 }
  for (let taken = 0; taken < count; taken++) {
    signal.throwIfAborted()
    const at = positions[Math.floor(((taken + 0.5) * positions.length) / count)]!
    const { digest } = image.index[at]!
    const chunk = await store.read(digest)
    if (chunk === undefined) throw new FleetError('not-found', `chunk ${digest.slice(0, 12)} is not on this host`)
    sample.plain += chunk.byteLength
    sample.encoded += await encodedSize(at, chunk)
  }
  const plainBytes = positions.reduce((sum, at) => sum + image.index[at]!.length, 0)
  const minBytes = Math.round((plainBytes / Math.max(1, sample.plain)) * sample.encoded)
  return { minBytes, maxBytes: plainBytes <= ALWAYS_COMPRESSED_BYTES ? minBytes : plainBytes }
}

import { MAX_WINDOW_CHUNKS, SHARED, WINDOW_BYTES } from './layout.ts'
import { createSimilarityIndex } from './similarity.ts'
import type { PatchWindow } from './window.ts'
import * as zstd from './zstd.ts'

/**
 * The lowest zstd level whose hash table can index the whole dictionary. Level 7 is hardly faster, and its output is
 * 20% larger.
 */
const LEVEL = 9
/** The fraction of fingerprints that must match for a window to count as similar. A few can match by chance. */
const MIN_SIMILARITY = 1 / 32

export interface EncodeInput {
  /** The length of the chunk at each position. */
  readonly lengths: Uint32Array
  /** The chunks to encode, in ascending order. */
  readonly targets: readonly number[]
  /** The base image's chunks that may be used as sources, which form the compression dictionary. */
  readonly candidates: readonly number[]
  /** Whether to skip target chunks that resemble no source chunk. */
  readonly similarOnly: boolean
  readonly shared: SharedArrayBuffer
}

export type EncodeCalls = {
  /** Copies chunks into the shared memory, back to back from `offset`. */
  read(positions: readonly number[], offset: number): Promise<void>
  /** Receives the next encoded window. Resolves to false to end the patch early. */
  emit(window: PatchWindow): Promise<boolean>
}

/** Compresses the chunks to send in batches (windows), using the most similar chunks as each batch's dictionary. */
export async function run(input: EncodeInput, daemon: EncodeCalls, signal: AbortSignal): Promise<void> {
  const { lengths } = input
  const memory = new Uint8Array(input.shared)
  const sizeOf = (positions: readonly number[]): number => positions.reduce((sum, at) => sum + lengths[at]!, 0)
  const similar = createSimilarityIndex(sizeOf(input.candidates) + sizeOf(input.targets))

  /** Reads chunks into the target area of the shared memory, and returns each chunk's fingerprints. */
  const load = async (positions: readonly number[]): Promise<number[][]> => {
    signal.throwIfAborted()
    await daemon.read(positions, SHARED.targetsAt)
    let end: number = SHARED.targetsAt
    return positions.map(at => {
      end += lengths[at]!
      return similar.fingerprintsOf(memory.subarray(end - lengths[at]!, end))
    })
  }

  for (const batch of batches(input.candidates, lengths, WINDOW_BYTES.targets))
    for (const [at, fingerprints] of (await load(batch)).entries()) similar.add(batch[at]!, fingerprints)

  for (const targets of batches(input.targets, lengths, WINDOW_BYTES.targets)) {
    const fingerprints = await load(targets)
    const { chunks, similarity } = similar.matches(fingerprints.flat())
    if (input.similarOnly && similarity < MIN_SIMILARITY) continue
    const [best = []] = batches(chunks, lengths, WINDOW_BYTES.sources)
    const sources = best.sort((a, b) => a - b)
    await daemon.read(sources, SHARED.sourcesAt)
    const frame = zstd.compress(
      memory.subarray(SHARED.targetsAt, SHARED.targetsAt + sizeOf(targets)),
      memory.subarray(SHARED.dictionaryAt, SHARED.sourcesAt + sizeOf(sources)),
      LEVEL,
    )
    if (!(await daemon.emit({ targets, sources, frame }))) return
    // Offer these chunks as sources for later windows, since the same change is often made in several files.
    for (const [at, each] of fingerprints.entries()) similar.add(targets[at]!, each)
  }
}

/** Splits chunks, in order, into groups that fit a window. */
function* batches(positions: readonly number[], lengths: Uint32Array, maxBytes: number): Generator<number[]> {
  let batch: number[] = []
  let bytes = 0
  for (const at of positions) {
    if (bytes + lengths[at]! > maxBytes || batch.length === MAX_WINDOW_CHUNKS) {
      yield batch
      batch = []
      bytes = 0
    }
    batch.push(at)
    bytes += lengths[at]!
  }
  if (batch.length > 0) yield batch
}

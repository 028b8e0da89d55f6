import { type ChunkRef, type Digest, FleetError } from '../../../protocol/index.ts'
import type { ChunkReader } from '../store.ts'
import { type VerifiedChunk, verifyChunk } from '../verify-chunk.ts'
import { SHARED, WINDOW_BYTES } from './layout.ts'
import { run as decodeWindows } from './patch-decode.job.ts'
import { run as encodeWindows } from './patch-encode.job.ts'
import { invalidPatch, type PatchWindow } from './window.ts'

/** The chunk indexes of an image and of a base that the receiver has. Without a base, the image is only compressed. */
export interface PatchPair {
  readonly image: readonly ChunkRef[]
  readonly base: readonly ChunkRef[]
}

type Reader = Pick<ChunkReader, 'has' | 'read'>

/** Returns the positions of the chunks in `index` that `other` lacks. A repeated chunk is listed once. */
export function positionsNotIn(index: readonly ChunkRef[], other: readonly ChunkRef[]): number[] {
  const seen = new Set<Digest>(other.map(({ digest }) => digest))
  const positions: number[] = []
  for (const [at, { digest }] of index.entries()) {
    if (!seen.has(digest)) positions.push(at)
    seen.add(digest)
  }
  return positions
}

export interface MakePatchOptions {
  /** Whether to leave out the windows that resemble nothing in the base image. */
  readonly similarOnly: boolean
  readonly signal: AbortSignal
  /** Receives the next encoded window. Resolves to false to end the patch early. */
  emit(window: PatchWindow): Promise<boolean>
}

/**
 * Encodes the chunks that the base image lacks as patch windows, off the event loop. The output is deterministic for a
 * given set of stored chunks. Throws `not-found` or `corrupt` if a chunk cannot be read.
 */
export async function makePatch(store: Reader, pair: PatchPair, options: MakePatchOptions): Promise<void> {
  const refs = pair.image.concat(pair.base)
  const shared = new SharedArrayBuffer(SHARED.bytes)
  // As sources, use only the base chunks that the new image lacks: they hold the old versions of the changed data.
  const candidates = positionsNotIn(pair.base, pair.image)
    .map(at => pair.image.length + at)
    .filter(at => store.has(refs[at]!.digest))
  await encodeWindows(
    {
      lengths: Uint32Array.from(refs, ({ length }) => length),
      targets: positionsNotIn(pair.image, pair.base),
      candidates,
      similarOnly: options.similarOnly,
      shared,
    },
    {
      read: (positions, offset) => readInto(store, refsAt(refs, positions), new Uint8Array(shared, offset)),
      emit: window => options.emit(window),
    },
    options.signal,
  )
}

export interface ApplyPatchOptions {
  readonly signal: AbortSignal
  /**
   * Stores the chunks rebuilt from one window (segment) of the patch. Later windows may be decoded against them. The
   * chunks' buffer is reused once the call resolves.
   */
  keep(chunks: readonly VerifiedChunk[], positions: readonly number[]): Promise<void>
}

/**
 * Rebuilds chunks from an untrusted patch, one batch (window) at a time and off the event loop. Verifies each chunk
 * against the image's index. Throws `corrupt` if a window is invalid, and `not-found` if a chunk that it refers to is
 * not in the store.
 */
export async function applyImagePatch(
  store: Reader,
  pair: PatchPair,
  windows: AsyncIterator<PatchWindow>,
  { signal, keep }: ApplyPatchOptions,
): Promise<void> {
  const refs = pair.image.concat(pair.base)
  const shared = new SharedArrayBuffer(SHARED.bytes)
  let positions: readonly number[] = []
  await decodeWindows(
    shared,
    {
      async next() {
        const { done, value: window } = await windows.next()
        if (done) return undefined
        positions = window.targets
        const sources = refsAt(refs, window.sources)
        const [sourceBytes, targetBytes] = [sizeOf(sources), sizeOf(refsAt(pair.image, positions))]
        if (sourceBytes > WINDOW_BYTES.sources || targetBytes > WINDOW_BYTES.targets)
          throw invalidPatch('a compressed block is too large')
        await readInto(store, sources, new Uint8Array(shared, SHARED.sourcesAt))
        return { frame: window.frame, sourceBytes, targetBytes }
      },
      async decoded(isValid) {
        if (!isValid) throw invalidPatch('a compressed block cannot be decompressed')
        await keep(verified(refsAt(pair.image, positions), new Uint8Array(shared, SHARED.targetsAt)), positions)
      },
    },
    signal,
  )
}

const sizeOf = (refs: readonly ChunkRef[]): number => refs.reduce((sum, { length }) => sum + length, 0)

function refsAt(refs: readonly ChunkRef[], positions: readonly number[]): ChunkRef[] {
  if (positions.some(at => at >= refs.length))
    throw invalidPatch('it refers to a chunk that is in neither the new image nor the base image')
  return positions.map(at => refs[at]!)
}

function verified(refs: readonly ChunkRef[], content: Uint8Array): VerifiedChunk[] {
  let end = 0
  return refs.map(({ digest, length }) => {
    end += length
    const chunk = verifyChunk(digest, content.subarray(end - length, end))
    if (chunk === undefined) throw invalidPatch(`chunk ${digest.slice(0, 12)} does not match its digest`)
    return chunk
  })
}

async function readInto(store: Reader, refs: readonly ChunkRef[], into: Uint8Array): Promise<void> {
  let offset = 0
  for (const { digest, length } of refs) {
    const bytes = await store.read(digest)
    if (bytes === undefined)
      throw new FleetError(
        'not-found',
        `cannot process the image patch: chunk ${digest.slice(0, 12)} is not on this host`,
      )
    into.set(bytes, offset)
    offset += length
  }
}

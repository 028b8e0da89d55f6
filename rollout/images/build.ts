import {
  type ChunkRef,
  chunks,
  type Digest,
  encodeIndex,
  encodeManifest,
  type Manifest,
  type PublicKey,
  sha256,
  toFleetError,
} from '../../protocol/index.ts'
import { run as readSource } from './build.job.ts'
import { builtEarlier } from './legacy/earlier-image.ts'
import type { ChunkReader, ChunkWriter, Hold, ImageCatalog } from './store.ts'
import { chunkOf, type VerifiedChunk } from './verify-chunk.ts'

export interface BuildRequest {
  /** A directory for kind `tree`, a file for kind `file`. */
  readonly path: string
  readonly name: string
  readonly version: string
  readonly kind: Exclude<Manifest['kind'], 'oci'>
  readonly labels: Manifest['labels']
  readonly provenance: Manifest['provenance']
  readonly requires?: Manifest['requires'] | undefined
  readonly barrier?: boolean | undefined
  readonly reversible?: boolean | undefined
  /** The fleet's public keys. A file that contains a matching private key is excluded, whatever its format. */
  readonly fleetKeys?: ReadonlySet<PublicKey>
  /** The store may hold images that fleetd 0.1 built. */
  readonly wasUpgradedFromFirst?: boolean
}

export interface BuiltImage {
  readonly digest: Digest
  readonly manifest: Manifest
  /** The number of chunks that the store did not have before. */
  readonly newChunks: number
  /** Properties of the source that the image cannot preserve. */
  readonly warnings: readonly string[]
}

/** The maximum size of a batch of new chunks. Writes are batched because fsync dominates the cost. */
const BATCH_BYTES = 1024 * 1024
/** The maximum number of batches in flight: being collected, written or synced. */
const MAX_BATCHES = 3

/** Chunks, hashes and stores a directory or file as an image. The same input gives the same digest on any host. */
export async function buildImage(
  store: ChunkReader & ChunkWriter & ImageCatalog,
  request: BuildRequest,
  options: { signal: AbortSignal; onProgress?: (bytes: number) => void },
): Promise<BuiltImage> {
  const { path, kind, fleetKeys } = request
  const hold = store.hold()
  try {
    const refs: ChunkRef[] = []
    const fresh = new Set<Digest>()
    let size = 0
    const storeBatch = async (batch: readonly ChunkRef[], bytes: Uint8Array): Promise<void> => {
      const lacking: VerifiedChunk[] = []
      let at = 0
      for (const ref of batch) {
        refs.push(ref)
        hold.keep(ref.digest)
        if (!store.has(ref.digest) && !fresh.has(ref.digest)) {
          fresh.add(ref.digest)
          lacking.push(chunkOf(bytes.subarray(at, at + ref.length)))
        }
        at += ref.length
      }
      size += at
      options.onProgress?.(size)
      await store.put(...lacking)
    }
    const warnings = await readSource({ path, kind, fleetKeys }, { store: storeBatch }, options.signal)
    const index = encodeIndex(refs)
    const manifest: Manifest = {
      format: 1,
      name: request.name,
      version: request.version,
      kind,
      size,
      chunks: refs.length,
      index: sha256(index),
      labels: request.labels,
      provenance: request.provenance,
      requires: request.requires ?? {},
      barrier: request.barrier ?? false,
      reversible: request.reversible ?? true,
    }
    const earlier = await builtEarlier(store, request, manifest, options.signal)
    if (earlier !== undefined)
      return {
        digest: earlier.digest,
        manifest: earlier.manifest,
        newChunks: 0,
        warnings: [...warnings, earlier.warning],
      }
    const bytes = encodeManifest(manifest)
    const digest = sha256(bytes)
    await store.addImage(digest, bytes, index)
    return { digest, manifest, newChunks: fresh.size, warnings }
  } catch (error) {
    throw toFleetError(error)
  } finally {
    hold.release()
  }
}

/** The result of `storeContent`. */
export interface StoredContent {
  readonly refs: readonly ChunkRef[]
  readonly size: number
  /** The number of chunks that the store did not have before. */
  readonly newChunks: number
}

/** Splits a stream into chunks and stores them durably. `hold` protects the chunks from garbage collection. */
export async function storeContent(
  store: ChunkReader & ChunkWriter,
  input: AsyncIterable<Uint8Array>,
  hold: Hold,
  options: { signal: AbortSignal; onProgress?: (bytes: number) => void },
): Promise<StoredContent> {
  const refs: ChunkRef[] = []
  /** Pending writes, oldest first. Each resolves to its buffer, for reuse. */
  const writing: Promise<Buffer>[] = []
  let run = { chunks: [] as VerifiedChunk[], memory: Buffer.allocUnsafeSlow(BATCH_BYTES) as Buffer, filled: 0 }
  const storeRun = (): void => {
    const { chunks, memory } = run
    const write = store.put(...chunks).then(() => memory)
    write.catch(() => undefined) // awaited below, so a failed write fails the build
    writing.push(write)
  }
  const fresh = new Set<Digest>()
  let size = 0
  try {
    for await (const bytes of chunks(input)) {
      options.signal.throwIfAborted()
      if (run.filled + bytes.byteLength > BATCH_BYTES) {
        storeRun()
        const memory = writing.length < MAX_BATCHES ? Buffer.allocUnsafeSlow(BATCH_BYTES) : await writing.shift()!
        run = { chunks: [], memory, filled: 0 }
      }
      // Copy, because the chunker reuses its buffer.
      run.memory.set(bytes, run.filled)
      const chunk = chunkOf(run.memory.subarray(run.filled, run.filled + bytes.byteLength))
      const { digest } = chunk
      refs.push({ digest, length: bytes.byteLength })
      size += bytes.byteLength
      options.onProgress?.(size)
      hold.keep(digest)
      if (store.has(digest) || fresh.has(digest)) continue
      fresh.add(digest)
      run.chunks.push(chunk)
      run.filled += bytes.byteLength
    }
    storeRun()
    await Promise.all(writing)
  } catch (error) {
    await Promise.allSettled(writing)
    throw toFleetError(error)
  }
  return { refs, size, newChunks: fresh.size }
}

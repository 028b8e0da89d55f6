import {
  type ChunkRef,
  type Digest,
  FleetError,
  type Manifest,
  type Millis,
  openIndex,
  openManifest,
} from '../../protocol/index.ts'
import { openChunks } from './chunk-store.ts'
import type { Collection, StoreState } from './collect.ts'
import type { Disk } from './packs/disk.ts'
import type { VerifiedChunk } from './verify-chunk.ts'

/** An image whose manifest and index are stored. Its chunks may still be missing. */
export interface StoredImage {
  readonly digest: Digest
  readonly manifest: Manifest
  readonly index: readonly ChunkRef[]
  /** The signed ENDORSEMENT envelope. Undefined if the image has been built but not yet endorsed. */
  readonly endorsement: Uint8Array | undefined
}

/** A durable key-value store for small values. Writes and deletions are applied in call order. */
export interface Metadata {
  get(name: string): Promise<Uint8Array | undefined>
  put(name: string, value: Uint8Array): Promise<void>
  del(name: string): Promise<void>
  list(prefix: string): Promise<[string, Uint8Array][]>
}

/** Keeps chunks from being garbage-collected before an image references them. A hold does not survive a restart. */
export interface Hold {
  /** Protects a chunk. Call this before checking `has`, so that the chunk cannot be collected after the check. */
  keep(chunk: Digest): void
  release(): void
}

/** Reads chunks by digest. */
export interface ChunkReader {
  has(chunk: Digest): boolean
  /**
   * Reads a chunk and verifies its digest. Returns undefined if the chunk is missing. If the chunk is damaged, removes
   * it and throws `corrupt`.
   */
  get(chunk: Digest): Promise<VerifiedChunk | undefined>
  /** Like `get`, but accepts a matching CRC-32 without hashing. Use it when the digest is verified downstream. */
  read(chunk: Digest): Promise<Uint8Array | undefined>
  /**
   * Like `read`, but reads several chunks into one buffer. Each chunk is preceded by HEADROOM bytes, which hold its
   * checksum (`checksumBefore`) and which the caller may overwrite. An entry of the result is undefined if that chunk
   * needs a separate `read`. Never rejects.
   */
  readMany(chunks: readonly ChunkRef[], into: Buffer): Promise<(Uint8Array | undefined)[]>
}

/** Stores verified chunks. A write that has resolved is durable. */
export interface ChunkWriter {
  /**
   * Stores chunks, idempotently. Their bytes must not change until the call settles. Throws `no-space` if the disk is
   * full or the quota is exceeded.
   */
  put(...chunks: readonly VerifiedChunk[]): Promise<void>
  /** Like `put`, for chunks that will not be read soon. They may bypass the page cache. */
  putCold(...chunks: readonly VerifiedChunk[]): Promise<void>
  /** Protects the chunks of an image that is being built or uploaded from garbage collection. */
  hold(): Hold
}

/** The manifests, indexes and endorsements of the stored images. */
export interface ImageCatalog {
  /** Adds an image, after checking the manifest against the digest and the index against the manifest. */
  addImage(digest: Digest, manifest: Uint8Array, index: Uint8Array): Promise<StoredImage>
  endorse(digest: Digest, endorsement: Uint8Array): Promise<void>
  image(digest: Digest): StoredImage | undefined
  images(): readonly StoredImage[]
  /** The encoded manifest. */
  manifestBytes(digest: Digest): Promise<Uint8Array | undefined>
  /** Marks an image as recently used, so that others are collected first. */
  use(digest: Digest): void
}

/** Space accounting, garbage collection and shutdown. */
export interface StoreMaintenance {
  /** Total size of all chunks. */
  bytes(): number
  /** Disk space still occupied by removed chunks. After `remove`, it is at most a third of the live data. */
  waste(): number
  /** Compacts packs to free nearly all of `waste`. */
  reclaim(): Promise<void>
  /** The store's input to `decideCollection`. */
  state(): Pick<StoreState, 'images' | 'chunks' | 'held'>
  /**
   * Removes images and chunks: from memory at once, and from disk before the call resolves. Manifests are deleted first
   * and chunks last, so a crash leaves no half-removed image, only leftovers for the next garbage collection.
   */
  remove(going: Pick<Collection, 'images' | 'chunks'>): Promise<void>
  /** Sets the check that runs before each write, replacing the previous one. */
  guard(allow: WriteGuard): void
  /** Waits for pending writes. The store must not be used afterwards. */
  close(): Promise<void>
}

/** The whole store: chunks in pack files, and everything else in the metadata. */
export interface ImageStore extends ChunkReader, ChunkWriter, ImageCatalog, StoreMaintenance {}

/** Approves a write of `bytes` bytes, or rejects. Resolves to a callback to run once the write succeeds or fails. */
export type WriteGuard = (bytes: number) => Promise<() => void>

export interface StoreOptions {
  /** Called after a damaged chunk has been removed. */
  readonly onDamaged?: (chunk: Digest) => void
  /** Called at startup for an image whose manifest or index is damaged. */
  readonly onDamagedImage?: (image: Digest) => Promise<void>
  readonly now?: () => Millis
  /** Replaces the `packs/` folder, for tests. */
  readonly disk?: Disk
}

/**
 * An image's metadata keys. An image exists only if its `manifest` key does. `used` is written first and deleted last,
 * so that startup can find an interrupted removal.
 */
const PARTS = ['manifest', 'index', 'endorsement', 'used'] as const

export async function openStore(
  directory: string,
  metadata: Metadata,
  { onDamaged = () => undefined, onDamagedImage, now = () => Date.now() as Millis, disk }: StoreOptions = {},
): Promise<ImageStore> {
  const images = new Map<Digest, StoredImage>()
  const usedAt = new Map<Digest, Millis>()
  const holds = new Set<Set<Digest>>()
  let allow: WriteGuard = async () => () => undefined

  for (const [name, manifest] of await metadata.list('manifest/')) {
    const digest = name as Digest
    const index = await metadata.get(`index/${digest}`)
    if (index === undefined) continue
    const endorsement = await metadata.get(`endorsement/${digest}`)
    try {
      const opened = openManifest(manifest, digest)
      images.set(digest, { digest, manifest: opened, index: openIndex(index, opened), endorsement })
    } catch (error) {
      // Treat a damaged image as absent, so that it is fetched again. Its chunks stay until they are garbage-collected.
      if (!(error instanceof FleetError)) throw error
      await onDamagedImage?.(digest)
    }
  }
  for (const [name, value] of await metadata.list('used/')) {
    // Clamp to now, or a timestamp from a fast clock would keep the image from being collected.
    if (images.has(name as Digest))
      usedAt.set(name as Digest, Math.min(Number(Buffer.from(value).toString()), now()) as Millis)
    // Finish a removal that a crash interrupted.
    else for (const part of PARTS) await metadata.del(`${part}/${name}`)
  }
  const refs = new Map<Digest, ChunkRef>()
  for (const { index } of images.values()) for (const ref of index) refs.set(ref.digest, ref)
  const chunks = await openChunks(directory, chunk => refs.get(chunk), {
    onDamaged,
    ...(disk === undefined ? {} : { disk }),
  })
  refs.clear()

  const use = (digest: Digest): void => {
    const at = now()
    usedAt.set(digest, at)
    // Best effort: the timestamp only affects the order of collection.
    metadata.put(`used/${digest}`, Buffer.from(String(at))).catch(() => undefined)
  }
  const isHeld = (chunk: Digest): boolean => {
    for (const hold of holds) if (hold.has(chunk)) return true
    return false
  }
  const put = async (some: readonly VerifiedChunk[], cold: boolean): Promise<void> => {
    const fresh = some.filter(({ digest }) => !chunks.all.has(digest))
    if (fresh.length === 0) return
    const done = await allow(fresh.reduce((sum, { bytes }) => sum + bytes.byteLength, 0))
    await chunks.put(fresh, cold).finally(done)
  }

  return {
    has: chunk => chunks.all.has(chunk),
    put: (...some) => put(some, false),
    putCold: (...some) => put(some, true),
    readMany: chunks.readMany,
    get: chunks.get,
    read: chunks.read,
    async addImage(digest, manifestBytes, indexBytes) {
      const known = images.get(digest)
      if (known !== undefined) return known
      const manifest = openManifest(manifestBytes, digest)
      const image: StoredImage = { digest, manifest, index: openIndex(indexBytes, manifest), endorsement: undefined }
      use(digest)
      await metadata.put(`index/${digest}`, indexBytes)
      await metadata.put(`manifest/${digest}`, manifestBytes)
      images.set(digest, image)
      return image
    },
    async endorse(digest, endorsement) {
      const image = images.get(digest)
      if (image === undefined) throw imageNotFound(digest)
      await metadata.put(`endorsement/${digest}`, endorsement)
      // The image may have been removed during the write.
      if (images.has(digest)) images.set(digest, { ...image, endorsement })
    },
    image: digest => images.get(digest),
    images: () => [...images.values()],
    manifestBytes: digest => metadata.get(`manifest/${digest}`),
    hold() {
      const kept = new Set<Digest>()
      holds.add(kept)
      return { keep: chunk => void kept.add(chunk), release: () => void holds.delete(kept) }
    },
    use: digest => {
      if (images.has(digest)) use(digest)
    },
    bytes: chunks.bytes,
    waste: chunks.waste,
    reclaim: chunks.reclaim,
    state: () => ({
      images: [...images.values()].map(({ digest, index }) => ({
        digest,
        index,
        usedAt: usedAt.get(digest) ?? (0 as Millis),
      })),
      chunks: chunks.all,
      held: { has: isHeld },
    }),
    async remove({ images: going, chunks: gone }) {
      for (const digest of going) {
        images.delete(digest)
        usedAt.delete(digest)
      }
      const parts = going.flatMap(digest => PARTS.map(part => `${part}/${digest}`))
      // Remove the chunks even if deleting the metadata fails, because the cause may be a full disk.
      const forgotten = Promise.allSettled(parts.map(name => metadata.del(name)))
      await chunks.remove(gone, forgotten)
      for (const each of await forgotten) if (each.status === 'rejected') throw each.reason
    },
    guard(next) {
      allow = next
    },
    close: chunks.close,
  }
}

export const imageNotFound = (digest: Digest): FleetError =>
  new FleetError('not-found', `image ${digest.slice(0, 12)} is not on this host`)

/** Yields an image's verified chunks in order. Throws `not-found` at a missing chunk. */
export async function* contentOf(store: ChunkReader & ImageCatalog, digest: Digest): AsyncGenerator<Uint8Array> {
  const image = store.image(digest)
  if (image === undefined) throw imageNotFound(digest)
  for (const { digest: chunk } of image.index) {
    const found = await store.get(chunk)
    if (found === undefined)
      throw new FleetError(
        'not-found',
        `chunk ${chunk.slice(0, 12)} of ${image.manifest.name}:${image.manifest.version} is not on this host; fetch the image first`,
      )
    yield found.bytes
  }
}

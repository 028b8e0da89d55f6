import { join } from 'node:path'
import { type ChunkRef, type Digest, FleetError } from '../../protocol/index.ts'
import { legacyChunkFiles } from './legacy/chunk-files.ts'
import { type Disk, folder } from './packs/disk.ts'
import { createChunkLocations } from './packs/locations.ts'
import { openPacks, type Packs } from './packs/packs.ts'
import { type VerifiedChunk, verifyChunk } from './verify-chunk.ts'

/** Stores chunks by digest, in pack files and any legacy chunk files. A chunk that is found damaged is removed. */
export interface Chunks {
  /** The stored chunks and their lengths in bytes. */
  readonly all: ReadonlyMap<Digest, { readonly length: number }>
  /** Total size of all chunks. */
  bytes(): number
  /** Disk space still occupied by removed chunks. */
  waste(): number
  /** Compacts the pack files, which frees nearly all the disk space that removed chunks still occupy. */
  reclaim(): Promise<void>
  readonly put: Packs['put']
  /**
   * Reads a chunk and verifies its digest. Returns undefined if the chunk is missing. If the chunk is damaged, removes
   * it and throws `corrupt`.
   */
  get(chunk: Digest): Promise<VerifiedChunk | undefined>
  /** Like `get`, but checks only the chunk's CRC-32 instead of its digest. */
  read(chunk: Digest): Promise<Buffer | undefined>
  readonly readMany: Packs['readMany']
  /**
   * Removes chunks from the index at once, and frees their disk space once `after` has resolved. After a crash they may
   * reappear at the next start.
   */
  remove(chunks: readonly Digest[], after: Promise<unknown>): Promise<void>
  close(): Promise<void>
}

export { checksumBefore, HEAD as HEADROOM } from './packs/format.ts'

/**
 * Opens the chunk store. `refOf` looks up a chunk in the image indexes, so that the store can reuse the length and
 * digest string found there instead of calling `stat` and keeping a second string.
 */
export async function openChunks(
  directory: string,
  refOf: (chunk: Digest) => ChunkRef | undefined,
  { onDamaged, disk }: { onDamaged: (chunk: Digest) => void; disk?: Disk },
): Promise<Chunks> {
  const places = createChunkLocations()
  const known = (chunk: Digest): Digest => refOf(chunk)?.digest ?? chunk
  const packs = await openPacks({
    disk: disk ?? (await folder(join(directory, 'packs'))),
    places,
    known,
    onDamaged,
  })
  const files = legacyChunkFiles(join(directory, 'chunks'))
  for (const [chunk, length] of await files.list(each => refOf(each)?.length))
    if (places.get(chunk) === undefined) places.set(known(chunk), { length })

  const isInFile = (chunk: Digest): boolean => places.get(chunk) !== undefined && !packs.has(chunk)
  const dropDamaged = async (chunk: Digest): Promise<never> => {
    if (packs.has(chunk)) packs.drop(chunk)
    else {
      places.delete(chunk)
      await files.remove([chunk])
    }
    onDamaged(chunk)
    throw new FleetError(
      'corrupt',
      `chunk ${chunk.slice(0, 12)} is damaged on this disk and was removed; run "fleetctl image verify --repair" to fetch it again`,
    )
  }
  /** Reads without verifying the digest. A chunk from a legacy file is not checked at all. */
  const raw = async (chunk: Digest): Promise<Buffer | undefined> => {
    if (packs.has(chunk)) {
      const content = await packs.read(chunk)
      return content === 'damaged' ? dropDamaged(chunk) : content
    }
    const place = places.get(chunk)
    if (place === undefined) return undefined
    const content = await files.read(chunk)
    // A chunk that was removed during the read is absent, not damaged.
    if (content !== undefined || places.get(chunk) !== place) return content
    return dropDamaged(chunk)
  }
  const get: Chunks['get'] = async chunk => {
    const content = await raw(chunk)
    if (content === undefined) return undefined
    return verifyChunk(chunk, content) ?? (places.get(chunk) !== undefined ? dropDamaged(chunk) : undefined)
  }

  return {
    all: places.all,
    bytes: places.bytes,
    waste: packs.waste,
    reclaim: packs.reclaim,
    put: packs.put,
    get,
    readMany: packs.readMany,
    async read(chunk) {
      // Legacy files have no checksum, so verify the digest.
      if (isInFile(chunk)) return (await get(chunk))?.bytes as Buffer | undefined
      return raw(chunk)
    },
    async remove(chunks, after) {
      const inFiles = chunks.filter(isInFile)
      for (const chunk of inFiles) places.delete(chunk)
      await Promise.all([packs.remove(chunks, after), after.then(() => files.remove(inFiles))])
    },
    close: packs.close,
  }
}

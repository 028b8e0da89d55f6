import { type Digest, toFleetError } from '../../../protocol/index.ts'
import type { VerifiedChunk } from '../verify-chunk.ts'
import { createCompactor, GARBAGE } from './compaction.ts'
import { createHandles } from './handles.ts'
import { type InPack, isInPack } from './locations.ts'
import { openPackSet, type PackSetInit } from './pack-set.ts'
import { createPackReader, type PackReader } from './reader.ts'

/** Chunks in append-only pack files. A chunk is reported as present only once it is durable. */
export interface Packs extends Pick<PackReader, 'read' | 'readMany'> {
  has(chunk: Digest): boolean
  /**
   * Stores chunks, idempotently, and rejects if the write fails. The bytes must not change until the call settles. With
   * `cold`, the write may bypass the page cache.
   */
  put(chunks: readonly VerifiedChunk[], cold?: boolean): Promise<void>
  /** Removes a damaged chunk and schedules its pack for compaction. */
  drop(chunk: Digest): void
  /**
   * Removes chunks from the index at once, and from disk once `after` has resolved. Resolves when every pack is less
   * than 25% garbage. After a crash the chunks may reappear at the next start.
   */
  remove(chunks: readonly Digest[], after: Promise<unknown>): Promise<void>
  /** Disk space occupied by removed chunks. */
  waste(): number
  /** Compacts the pack files, which frees nearly all the disk space that removed chunks still occupy. */
  reclaim(): Promise<void>
  /** Waits for pending writes. The packs must not be used afterwards. */
  close(): Promise<void>
}

export interface PacksInit extends PackSetInit {
  /** Called when compaction finds and drops a damaged chunk. */
  readonly onDamaged?: (chunk: Digest) => void
}

/** Opens the store's packs. Rejects with `unavailable`, naming the file, if a pack cannot be read. */
export async function openPacks(init: PacksInit): Promise<Packs> {
  const { disk, places, onDamaged = () => undefined } = init
  const handles = createHandles(disk)
  const packs = await openPackSet(init, handles)
  const { writer } = packs
  const reader = createPackReader(places, handles)
  const compactor = createCompactor(packs, places, reader, onDamaged)
  const pending = new Map<Digest, Promise<void>>()

  const add = (chunks: readonly VerifiedChunk[], cold: boolean): Promise<void> => {
    const writing = writer.append(chunks, cold).then(
      written =>
        chunks.forEach(({ digest }, at) => {
          pending.delete(digest)
          packs.settle(digest, written[at]!)
        }),
      error => {
        for (const { digest } of chunks) pending.delete(digest)
        throw toFleetError(error)
      },
    )
    for (const { digest } of chunks) pending.set(digest, writing)
    return writing
  }

  return {
    has: chunk => isInPack(places.get(chunk)),
    async put(chunks, cold = false) {
      const fresh = new Map<Digest, VerifiedChunk>()
      const begun = new Set<Promise<void>>()
      for (const chunk of chunks) {
        const writing = pending.get(chunk.digest)
        if (writing !== undefined) begun.add(writing)
        else if (places.get(chunk.digest) === undefined) fresh.set(chunk.digest, chunk)
      }
      // Await this call's own write before the writes of other calls. If one of those failed first, the caller would
      // reuse buffers that are still being written.
      if (fresh.size > 0) await add([...fresh.values()], cold)
      for (const writing of begun) await writing
    },
    read: reader.read,
    readMany: reader.readMany,
    drop: compactor.drop,
    async remove(chunks, after) {
      const going: InPack[] = []
      for (const chunk of chunks) {
        const place = places.get(chunk)
        if (!isInPack(place)) continue
        places.delete(chunk)
        place.pack.leaving += 1
        going.push(place)
      }
      await after
      for (const place of going) {
        place.pack.leaving -= 1
        packs.release(place)
      }
      await compactor.compact(GARBAGE.usual)
    },
    waste: packs.waste,
    reclaim: () => compactor.compact(GARBAGE.pressed),
    async close() {
      await compactor.settled()
      await writer.settled()
      await handles.close()
    },
  }
}

import { type ChunkRef, type Digest, FleetError, toFleetError } from '../../../protocol/index.ts'
import { type VerifiedChunk, verifyChunk } from '../verify-chunk.ts'
import { type Disk, endAt } from './disk.ts'
import { type Extent, extentsOf } from './extents.ts'
import { checksumOf, HEAD, readHead } from './format.ts'
import { createHandles } from './handles.ts'
import { type ChunkLocations, type InPack, isInPack, type Pack } from './locations.ts'
import { recover } from './recover.ts'
import { createWriter, type OpenPack, PACK_SIZE_BYTES } from './writer.ts'

/** Packs opened concurrently at startup. */
const MAX_CONCURRENT_OPENS = 8
/** Share of garbage at which a pack is compacted: after any removal (`usual`), or when space is short (`pressed`). */
const GARBAGE = { usual: 1 / 4, pressed: 1 / 64 } as const
/** Bytes moved per compaction step. */
const COMPACTION_STEP_BYTES = 1024 * 1024

/** Chunks in append-only pack files. A chunk is reported as present only once it is durable. */
export interface Packs {
  has(chunk: Digest): boolean
  /**
   * Idempotent. The bytes must not change until it settles. `cold`: they may bypass the page cache. Rejects if the
   * write fails.
   */
  put(chunks: readonly VerifiedChunk[], cold?: boolean): Promise<void>
  /** Reads a chunk and checks its CRC-32, or its digest if that fails. Undefined if the chunk is absent. */
  read(chunk: Digest): Promise<Buffer | 'damaged' | undefined>
  /**
   * Reads chunks into `into`, each preceded by HEAD bytes, with one system call per contiguous extent. An entry is
   * undefined on any failure; `read` gives the reason. Never rejects.
   */
  readMany(chunks: readonly ChunkRef[], into: Buffer): Promise<(Buffer | undefined)[]>
  /** Removes a damaged chunk and schedules its pack for compaction. */
  drop(chunk: Digest): void
  /**
   * Hides chunks at once, and removes them from disk only after `after` has resolved. Resolves when no pack is a
   * quarter or more garbage. After a crash the chunks may reappear at the next start.
   */
  remove(chunks: readonly Digest[], after: Promise<unknown>): Promise<void>
  /** Disk space occupied by removed chunks. */
  waste(): number
  /** Compacts packs to free nearly all of `waste`. */
  reclaim(): Promise<void>
  /** Waits for pending writes. The packs must not be used afterwards. */
  close(): Promise<void>
}

export interface PacksInit {
  readonly disk: Disk
  /** The chunk index. The caller owns it, and may add chunks that are not in packs. */
  readonly places: ChunkLocations
  /** Interns a digest string, to share memory with the image indexes. */
  readonly known?: (chunk: Digest) => Digest
  /** Called when compaction finds and drops a damaged chunk. */
  readonly onDamaged?: (chunk: Digest) => void
  readonly packSize?: number
}

const NAME = /^\d{8}\.pack$/
const recordSize = (length: number): number => HEAD + length

/** Rejects `unavailable`, naming the file, when a pack cannot be read. */
export async function openPacks(init: PacksInit): Promise<Packs> {
  const { disk, places, known = chunk => chunk, onDamaged = () => undefined, packSize = PACK_SIZE_BYTES } = init
  const handles = createHandles(disk)
  const packs = new Set<Pack>()
  const pending = new Map<Digest, Promise<void>>()
  let newest = 0
  let growing: OpenPack | undefined
  /** The sum of `size - live` over all packs. Kept as a counter: every write reads it, and packs number thousands. */
  let waste = 0

  const release = (place: InPack): void => {
    place.pack.live -= recordSize(place.length)
    waste += recordSize(place.length)
  }
  const settle = (digest: Digest, place: InPack): void => {
    const before = places.get(digest)
    if (isInPack(before)) release(before)
    places.set(digest, place)
  }
  const forget = async (pack: Pack): Promise<void> => {
    if (packs.delete(pack)) waste -= pack.size
    handles.forget(pack.name)
    await disk.remove(pack.name)
  }

  const names = (await disk.list()).filter(name => NAME.test(name)).sort()
  for (let at = 0; at < names.length; at += MAX_CONCURRENT_OPENS) {
    const some = names.slice(at, at + MAX_CONCURRENT_OPENS)
    const found = await Promise.all(
      some.map(name => handles.use(name, recover).catch(error => unreadable(name, error))),
    )
    for (const [index, { entries, end, full }] of found.entries()) {
      const pack: Pack = { name: some[index]!, size: end, live: 0, leaving: 0, damaged: false }
      packs.add(pack)
      waste += end
      newest = Number.parseInt(pack.name, 10)
      for (const { digest, offset, length } of entries) {
        pack.live += recordSize(length)
        waste -= recordSize(length)
        settle(known(digest), { pack, offset, length })
      }
      growing = full || end >= packSize ? undefined : { pack, entries: [...entries] }
    }
  }
  for (const pack of packs) if (pack.live === 0 && pack !== growing?.pack) await forget(pack)

  // The previous process may have died before it synced the newest pack's directory entry.
  if (growing !== undefined) await disk.sync()

  const writer = createWriter({
    disk,
    handles,
    growing,
    packSize,
    nextName: () => `${String(++newest).padStart(8, '0')}.pack`,
    onPack: pack => packs.add(pack),
  })

  const readAt = (place: InPack): Promise<Buffer> =>
    handles.use(place.pack.name, async file => {
      const bytes = Buffer.allocUnsafeSlow(recordSize(place.length))
      // Treat an unreadable sector as corruption, so that the chunk is fetched again.
      const read = await file.read(bytes, place.offset).catch((error: NodeJS.ErrnoException) => {
        if (error.code !== 'EIO') throw error
        return 0
      })
      return bytes.subarray(0, read)
    })
  const isRecordOf = (bytes: Buffer, chunk: Digest, { length }: { readonly length: number }): boolean => {
    const head = readHead(bytes, 0)
    return (
      head?.digest === chunk &&
      bytes.byteLength === recordSize(length) &&
      head.checksum === checksumOf(bytes.subarray(HEAD))
    )
  }
  /** Falls back to the digest, because a checksum from a peer may have been wrong from the start. */
  const isIntact = (bytes: Buffer, chunk: Digest, place: InPack): boolean =>
    isRecordOf(bytes, chunk, place) ||
    (readHead(bytes, 0)?.digest === chunk && verifyChunk(chunk, bytes.subarray(HEAD)) !== undefined)

  const read: Packs['read'] = async chunk => {
    for (;;) {
      const place = places.get(chunk)
      if (!isInPack(place)) return undefined
      const bytes = await readAt(place).catch((error: NodeJS.ErrnoException) => {
        // The pack was compacted away before it could be opened, or was deleted externally.
        if (error.code !== 'ENOENT') throw error
        return Buffer.alloc(0)
      })
      if (places.get(chunk) !== place) continue
      return isIntact(bytes, chunk, place) ? bytes.subarray(HEAD) : 'damaged'
    }
  }
  const readMany: Packs['readMany'] = async (chunks, into) => {
    const found = chunks.map((): Buffer | undefined => undefined)
    const readExtent = async ({ pack, offset, first, count, start, end }: Extent): Promise<void> => {
      const read = await handles.use(pack.name, file => file.read(into.subarray(start, end), offset)).catch(() => 0)
      // After a short read, stale bytes in the buffer could look like a valid record.
      if (read < end - start) return
      for (let at = first, from = start; at < first + count; at++) {
        const ref = chunks[at]!
        const record = into.subarray(from, from + recordSize(ref.length))
        if (isRecordOf(record, ref.digest, ref)) found[at] = record.subarray(HEAD)
        from += record.byteLength
      }
    }
    await Promise.all(extentsOf(chunks, places).map(readExtent))
    return found
  }
  const drop = (chunk: Digest): void => {
    const place = places.get(chunk)
    if (!isInPack(place)) return
    places.delete(chunk)
    release(place)
    place.pack.damaged = true
    void compact(GARBAGE.usual)
  }

  /**
   * Moves a pack's live records to the current pack, last first, and truncates it on the way. A full disk has no room
   * for two copies.
   */
  const compactPack = async (pack: Pack, needed: [Digest, InPack][]): Promise<void> => {
    needed.sort(([, a], [, b]) => b.offset - a.offset)
    for (let at = 0; at < needed.length; ) {
      const moving: Promise<void>[] = []
      for (let bytes = 0; at < needed.length && bytes < COMPACTION_STEP_BYTES; at++) {
        const [chunk, place] = needed[at]!
        bytes += place.length
        moving.push(move(chunk, place))
      }
      await Promise.all(moving)
      const last = needed[at]?.[1]
      // Do not truncate while a removal is pending: those records must stay on disk until it completes.
      if (last === undefined || pack.leaving > 0) continue
      const end = last.offset + recordSize(last.length)
      await handles.use(pack.name, file => endAt(file, end))
      waste -= pack.size - end
      pack.size = end
    }
    if (pack.live === 0) await forget(pack)
  }
  const move = async (chunk: Digest, place: InPack): Promise<void> => {
    if (places.get(chunk) !== place) return
    const bytes = await readAt(place)
    if (places.get(chunk) !== place) return
    if (!isIntact(bytes, chunk, place)) {
      drop(chunk)
      return onDamaged(chunk)
    }
    const [moved] = (await writer.append([{ digest: chunk, bytes: bytes.subarray(HEAD) }])) as [InPack]
    if (places.get(chunk) === place) settle(chunk, moved)
    else release(moved)
  }

  const isDue = (pack: Pack, share: number): boolean =>
    pack.leaving === 0 &&
    (pack.damaged || pack.live === 0 || pack.size - pack.live >= share * pack.size) &&
    pack.size > pack.live
  const compactNow = async (share: number): Promise<void> => {
    // Delete packs that were created on a full disk and never written.
    for (const pack of packs) if (pack.size === 0 && pack !== writer.current()) await forget(pack)
    if (![...packs].some(pack => isDue(pack, share))) return
    const current = writer.current()
    if (current !== undefined && isDue(current, share)) await writer.turn()
    const due = new Map<Pack, [Digest, InPack][]>()
    for (const pack of packs) if (isDue(pack, share) && pack !== writer.current()) due.set(pack, [])
    for (const [chunk, place] of places.all) if (isInPack(place)) due.get(place.pack)?.push([chunk, place])
    // Compact the emptiest packs first: the others may need the space that this frees.
    for (const [pack, needed] of [...due].sort(([a], [b]) => a.live - b.live)) await compactPack(pack, needed)
  }
  let compacting: Promise<void> = Promise.resolve()
  /** Runs one compaction at a time. A pack that fails, as on a full disk, is left intact and retried next time. */
  const compact = (share: number): Promise<void> => {
    compacting = compacting.then(() => compactNow(share)).catch(() => undefined)
    return compacting
  }

  const add = (chunks: readonly VerifiedChunk[], cold: boolean): Promise<void> => {
    const writing = writer.append(chunks, cold).then(
      written =>
        chunks.forEach(({ digest }, at) => {
          pending.delete(digest)
          settle(digest, written[at]!)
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
      // Await this call's own write first: the caller reuses the buffers as soon as this rejects.
      if (fresh.size > 0) await add([...fresh.values()], cold)
      for (const writing of begun) await writing
    },
    read,
    readMany,
    drop,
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
        release(place)
      }
      await compact(GARBAGE.usual)
    },
    waste: () => waste,
    reclaim: () => compact(GARBAGE.pressed),
    async close() {
      await compacting
      await writer.settled()
      await handles.close()
    },
  }
}

function unreadable(name: string, error: unknown): never {
  throw new FleetError(
    'unavailable',
    `cannot read pack ${name} of the image store (${toFleetError(error).message}); delete that one file, and its chunks will be fetched again from other members`,
    { cause: error },
  )
}

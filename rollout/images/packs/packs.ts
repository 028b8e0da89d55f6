import { type ChunkRef, type Digest, FleetError, toFleetError } from '../../../protocol/index.ts'
import { type VerifiedChunk, verifyChunk } from '../verified.ts'
import { type Disk, endAt } from './disk.ts'
import { checksumOf, HEAD, readHead } from './format.ts'
import { createHandles } from './handles.ts'
import { type InPack, isInPack, type Pack, type Places } from './places.ts'
import { recover } from './recover.ts'
import { type Stretch, stretchesOf } from './stretches.ts'
import { createWriter, type Growing, PACK_SIZE } from './writer.ts'

/** Packs that are opened at the same time. */
const OPENERS = 8
/** From this share of garbage on a pack is written anew whenever something is removed, and from this one on when space is needed. */
const GARBAGE = { usual: 1 / 4, pressed: 1 / 64 } as const
/** What is written anew at a time. Bytes. */
const REWRITE = 1024 * 1024

/** Chunks in pack files. What `put` has acknowledged is on the disk, and nothing else is ever said to be here. */
export interface Packs {
  has(chunk: Digest): boolean
  /** Idempotent. The bytes have to stay as they are until it settles. `cold`: nobody is about to read them. Rejects with the system's error. */
  put(chunks: readonly VerifiedChunk[], cold?: boolean): Promise<void>
  /** The bytes of a chunk, compared with their checksum alone where that matches. Undefined when it is not here, `damaged` when the disk gives other bytes back. */
  read(chunk: Digest): Promise<Buffer | 'damaged' | undefined>
  /**
   * Reads chunks into `into`, one after the other and each behind HEAD bytes, with one call of the system for those that lie together. Undefined
   * for each that cannot be had so, for whatever reason: `read` tells which. Never rejects.
   */
  readMany(chunks: readonly ChunkRef[], into: Buffer): Promise<(Buffer | undefined)[]>
  /** It was found damaged: it is not here any more, and gone from the disk before long. */
  drop(chunk: Digest): void
  /**
   * They are not here any more from now on. They leave the disk only once `after` has resolved; when this resolves, so much of them has left
   * that no pack is for a quarter or more what nobody needs. What a crash leaves of them is here again at the next start.
   */
  remove(chunks: readonly Digest[], after: Promise<unknown>): Promise<void>
  /** Bytes on the disk that nobody needs. */
  waste(): number
  /** Gives back nearly all of that. */
  reclaim(): Promise<void>
  /** Waits for what is being written. Nothing may be asked of it any more. */
  close(): Promise<void>
}

export interface PacksInit {
  readonly disk: Disk
  /** Where each chunk is: kept by the caller, who may have others in it that are in no pack. */
  readonly places: Places
  /** The one string that stands for a digest: an index names most of them already. */
  readonly known?: (chunk: Digest) => Digest
  /** A chunk was found damaged while its pack was written anew, and was dropped. */
  readonly onDamaged?: (chunk: Digest) => void
  readonly packSize?: number
}

const NAME = /^\d{8}\.pack$/
const recordOf = (length: number): number => HEAD + length

/** Rejects `unavailable`, naming the file, when a pack cannot be read. */
export async function openPacks(init: PacksInit): Promise<Packs> {
  const { disk, places, known = chunk => chunk, onDamaged = () => undefined, packSize = PACK_SIZE } = init
  const handles = createHandles(disk)
  const packs = new Set<Pack>()
  const pending = new Map<Digest, Promise<void>>()
  let newest = 0
  let growing: Growing | undefined
  /** Of all packs, size less live. It is asked for with every run that is stored, and a large store has thousands of packs. */
  let waste = 0

  const release = (place: InPack): void => {
    place.pack.live -= recordOf(place.length)
    waste += recordOf(place.length)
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
  for (let at = 0; at < names.length; at += OPENERS) {
    const some = names.slice(at, at + OPENERS)
    const found = await Promise.all(
      some.map(name => handles.use(name, recover).catch(error => unreadable(name, error))),
    )
    for (const [index, { entries, end, full }] of found.entries()) {
      const pack: Pack = { name: some[index]!, size: end, live: 0, leaving: 0, damaged: false }
      packs.add(pack)
      waste += end
      newest = Number.parseInt(pack.name, 10)
      for (const { digest, offset, length } of entries) {
        pack.live += recordOf(length)
        waste -= recordOf(length)
        settle(known(digest), { pack, offset, length })
      }
      growing = full || end >= packSize ? undefined : { pack, entries: [...entries] }
    }
  }
  for (const pack of packs) if (pack.live === 0 && pack !== growing?.pack) await forget(pack)

  // A process that ended before it knew the newest one's name to be on the disk has left that to us.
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
      const bytes = Buffer.allocUnsafeSlow(recordOf(place.length))
      // A sector that cannot be read is damage like any other: what was there comes anew from a peer.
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
      bytes.byteLength === recordOf(length) &&
      head.checksum === checksumOf(bytes.subarray(HEAD))
    )
  }
  /** The checksum may have been wrong from the beginning. */
  const isSound = (bytes: Buffer, chunk: Digest, place: InPack): boolean =>
    isRecordOf(bytes, chunk, place) ||
    (readHead(bytes, 0)?.digest === chunk && verifyChunk(chunk, bytes.subarray(HEAD)) !== undefined)

  const read: Packs['read'] = async chunk => {
    for (;;) {
      const place = places.get(chunk)
      if (!isInPack(place)) return undefined
      const bytes = await readAt(place).catch((error: NodeJS.ErrnoException) => {
        // Its pack was written anew before it could be opened, or it is gone from under us.
        if (error.code !== 'ENOENT') throw error
        return Buffer.alloc(0)
      })
      if (places.get(chunk) !== place) continue
      return isSound(bytes, chunk, place) ? bytes.subarray(HEAD) : 'damaged'
    }
  }
  const readMany: Packs['readMany'] = async (chunks, into) => {
    const found = chunks.map((): Buffer | undefined => undefined)
    const readStretch = async ({ pack, offset, first, count, start, end }: Stretch): Promise<void> => {
      const read = await handles.use(pack.name, file => file.read(into.subarray(start, end), offset)).catch(() => 0)
      // What the memory held before may be a record as well.
      if (read < end - start) return
      for (let at = first, from = start; at < first + count; at++) {
        const ref = chunks[at]!
        const record = into.subarray(from, from + recordOf(ref.length))
        if (isRecordOf(record, ref.digest, ref)) found[at] = record.subarray(HEAD)
        from += record.byteLength
      }
    }
    await Promise.all(stretchesOf(chunks, places).map(readStretch))
    return found
  }
  const drop = (chunk: Digest): void => {
    const place = places.get(chunk)
    if (!isInPack(place)) return
    places.delete(chunk)
    release(place)
    place.pack.damaged = true
    void rewrite(GARBAGE.usual)
  }

  /** Moves what is needed of a pack to where others are added, the last first, and gives its room back on the way: a full disk has none for all of it twice. */
  const renew = async (pack: Pack, needed: [Digest, InPack][]): Promise<void> => {
    needed.sort(([, a], [, b]) => b.offset - a.offset)
    for (let at = 0; at < needed.length; ) {
      const moving: Promise<void>[] = []
      for (let bytes = 0; at < needed.length && bytes < REWRITE; at++) {
        const [chunk, place] = needed[at]!
        bytes += place.length
        moving.push(move(chunk, place))
      }
      await Promise.all(moving)
      const last = needed[at]?.[1]
      // Some of it may be on its way out by now, and has to be on the disk until then.
      if (last === undefined || pack.leaving > 0) continue
      const end = last.offset + recordOf(last.length)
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
    if (!isSound(bytes, chunk, place)) {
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
  const rewriteNow = async (share: number): Promise<void> => {
    // Begun on a full disk, and never written to.
    for (const pack of packs) if (pack.size === 0 && pack !== writer.current()) await forget(pack)
    if (![...packs].some(pack => isDue(pack, share))) return
    const current = writer.current()
    if (current !== undefined && isDue(current, share)) await writer.turn()
    const due = new Map<Pack, [Digest, InPack][]>()
    for (const pack of packs) if (isDue(pack, share) && pack !== writer.current()) due.set(pack, [])
    for (const [chunk, place] of places.all) if (isInPack(place)) due.get(place.pack)?.push([chunk, place])
    // What holds least is freed first: it may be the room that the others need.
    for (const [pack, needed] of [...due].sort(([a], [b]) => a.live - b.live)) await renew(pack, needed)
  }
  let rewriting: Promise<void> = Promise.resolve()
  /** One at a time. What could not be written anew, on a full disk, stays as it was, and is tried again with the next. */
  const rewrite = (share: number): Promise<void> => {
    rewriting = rewriting.then(() => rewriteNow(share)).catch(() => undefined)
    return rewriting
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
      // Its own first: the caller uses their memory again as soon as this rejects.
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
      await rewrite(GARBAGE.usual)
    },
    waste: () => waste,
    reclaim: () => rewrite(GARBAGE.pressed),
    async close() {
      await rewriting
      await writer.settled()
      await handles.close()
    },
  }
}

function unreadable(name: string, error: unknown): never {
  throw new FleetError(
    'unavailable',
    `the pack ${name} of the image store cannot be read (${toFleetError(error).message}); delete that one file: what it held comes again from other members`,
    { cause: error },
  )
}

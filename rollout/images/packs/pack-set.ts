import { type Digest, FleetError, toFleetError } from '../../../protocol/index.ts'
import { type Disk, endAt } from './disk.ts'
import { recordSize } from './format.ts'
import type { Handles } from './handles.ts'
import { type ChunkLocations, type InPack, isInPack, type Pack } from './locations.ts'
import { recover } from './recover.ts'
import { createWriter, type OpenPack, PACK_SIZE_BYTES, type PackWriter } from './writer.ts'

/** The maximum number of packs opened concurrently at startup. */
const MAX_CONCURRENT_OPENS = 8
const NAME = /^\d{8}\.pack$/

/** The pack files of a store, and how much of each is garbage. */
export interface PackSet {
  readonly all: ReadonlySet<Pack>
  readonly writer: PackWriter
  /** Points the index at a chunk's new record. An earlier record becomes garbage. */
  settle(digest: Digest, place: InPack): void
  /** Counts a record as garbage. */
  release(place: InPack): void
  /** Cuts off the garbage after `end`. */
  truncate(pack: Pack, end: number): Promise<void>
  /** Deletes a pack without live records. */
  forget(pack: Pack): Promise<void>
  waste(): number
}

export interface PackSetInit {
  readonly disk: Disk
  /** The chunk index. The caller owns it, and may add chunks that are not in packs. */
  readonly places: ChunkLocations
  /** Interns a digest string, to share memory with the image indexes. */
  readonly known?: (chunk: Digest) => Digest
  readonly packSize?: number
}

/** Recovers the packs on disk and adds their chunks to the index. */
export async function openPackSet(init: PackSetInit, handles: Handles): Promise<PackSet> {
  const { disk, places, known = chunk => chunk, packSize = PACK_SIZE_BYTES } = init
  const packs = new Set<Pack>()
  let newest = 0
  let growing: OpenPack | undefined
  /**
   * The sum of `size - live` over all packs. Kept as a running total, because every write needs the sum and there may
   * be thousands of packs.
   */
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

  return {
    all: packs,
    writer,
    settle,
    release,
    async truncate(pack, end) {
      await handles.use(pack.name, file => endAt(file, end))
      waste -= pack.size - end
      pack.size = end
    },
    forget,
    waste: () => waste,
  }
}

function unreadable(name: string, error: unknown): never {
  throw new FleetError(
    'unavailable',
    `cannot read pack ${name} of the image store (${toFleetError(error).message}); if that cannot be fixed, move that one file out of the data directory, and its chunks will be fetched again from members that have them`,
    { cause: error },
  )
}

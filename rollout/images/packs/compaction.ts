import type { Digest } from '../../../protocol/index.ts'
import { HEAD, recordSize } from './format.ts'
import { type ChunkLocations, type InPack, isInPack, type Pack } from './locations.ts'
import type { PackSet } from './pack-set.ts'
import { isIntact, type PackReader } from './reader.ts'

/** Share of garbage at which a pack is compacted: after any removal (`usual`), or when space is short (`pressed`). */
export const GARBAGE = { usual: 1 / 4, pressed: 1 / 64 } as const
/** Bytes moved per compaction step. */
const COMPACTION_STEP_BYTES = 1024 * 1024

/** Frees the space of removed and damaged chunks. */
export interface Compactor {
  /** Compacts each pack that is damaged or whose fraction of garbage is at least `share`. Never rejects. */
  compact(share: number): Promise<void>
  /** Removes a damaged chunk and schedules its pack for compaction. */
  drop(chunk: Digest): void
  settled(): Promise<void>
}

export function createCompactor(
  packs: PackSet,
  places: ChunkLocations,
  reader: PackReader,
  onDamaged: (chunk: Digest) => void,
): Compactor {
  const { writer } = packs

  const drop = (chunk: Digest): void => {
    const place = places.get(chunk)
    if (!isInPack(place)) return
    places.delete(chunk)
    packs.release(place)
    place.pack.damaged = true
    void compact(GARBAGE.usual)
  }

  /**
   * Moves the live records of `pack` to the current pack, last record first. Truncates `pack` after each step, because
   * a full disk has no room for two copies.
   */
  const compactPack = async (pack: Pack, needed: [Digest, InPack][]): Promise<void> => {
    needed.sort(([, a], [, b]) => b.offset - a.offset)
    for (let at = 0; at < needed.length;) {
      const moving: Promise<void>[] = []
      for (let bytes = 0; at < needed.length && bytes < COMPACTION_STEP_BYTES; at++) {
        const [chunk, place] = needed[at]!
        bytes += place.length
        moving.push(move(chunk, place))
      }
      await Promise.all(moving)
      const last = needed[at]?.[1]
      // Do not truncate while chunks are being removed: their records must stay on disk until the removal completes.
      if (last === undefined || pack.leaving > 0) continue
      const end = last.offset + recordSize(last.length)
      await packs.truncate(pack, end)
    }
    if (pack.live === 0) await packs.forget(pack)
  }
  const move = async (chunk: Digest, place: InPack): Promise<void> => {
    if (places.get(chunk) !== place) return
    const bytes = await reader.readAt(place)
    if (places.get(chunk) !== place) return
    if (!isIntact(bytes, chunk, place)) {
      drop(chunk)
      return onDamaged(chunk)
    }
    const [moved] = (await writer.append([{ digest: chunk, bytes: bytes.subarray(HEAD) }])) as [InPack]
    if (places.get(chunk) === place) packs.settle(chunk, moved)
    else packs.release(moved)
  }

  const isDue = (pack: Pack, share: number): boolean =>
    pack.leaving === 0 &&
    (pack.damaged || pack.live === 0 || pack.size - pack.live >= share * pack.size) &&
    pack.size > pack.live
  const compactNow = async (share: number): Promise<void> => {
    // Delete packs that were created on a full disk and never written.
    for (const pack of packs.all) if (pack.size === 0 && pack !== writer.current()) await packs.forget(pack)
    if (![...packs.all].some(pack => isDue(pack, share))) return
    const current = writer.current()
    if (current !== undefined && isDue(current, share)) await writer.turn()
    const due = new Map<Pack, [Digest, InPack][]>()
    for (const pack of packs.all) if (isDue(pack, share) && pack !== writer.current()) due.set(pack, [])
    for (const [chunk, place] of places.all) if (isInPack(place)) due.get(place.pack)?.push([chunk, place])
    // Compact the emptiest packs first: the others may need the space that this frees.
    for (const [pack, needed] of [...due].sort(([a], [b]) => a.live - b.live)) await compactPack(pack, needed)
  }
  let compacting: Promise<void> = Promise.resolve()
  /**
   * Runs one compaction at a time. A pack that cannot be compacted, e.g. because the disk is full, is left intact and
   * retried next time.
   */
  const compact = (share: number): Promise<void> => {
    compacting = compacting.then(() => compactNow(share)).catch(() => undefined)
    return compacting
  }

  return { compact, drop, settled: () => compacting }
}

import { statfs } from 'node:fs/promises'
import { type Digest, FleetError, type Millis } from '../../protocol/index.ts'
import { type Collection, type CollectOptions, decideCollection } from './collect.ts'
import type { StoreMaintenance } from './store.ts'

/** A size, as a share of the file system or in bytes. */
export type Amount = { readonly share: number } | { readonly bytes: number }

export interface SpaceLimits {
  /** The limit on the total size of all chunks, including removed ones that are not compacted yet. */
  readonly quota: Amount
  /** The free space that must remain on the file system. */
  readonly minFree: Amount
}

/** The store's usage and limits, in bytes. */
export interface SpaceUse {
  readonly used: number
  readonly quota: number
  readonly free: number
  readonly minFree: number
}

/** Keeps a store within its limits: collects unneeded images, and refuses writes that still do not fit. */
export interface Space {
  use(): Promise<SpaceUse>
  /** Runs garbage collection and returns what was removed. With `dryRun`, only reports what would be removed. */
  collect(options: CollectOptions & { readonly dryRun?: boolean }): Promise<Collection>
}

export interface SpaceInit {
  readonly store: StoreMaintenance
  /** Any path on the store's file system. */
  readonly directory: string
  readonly limits: () => SpaceLimits
  /** Returns the images to keep, or undefined if they are not known yet, in which case nothing is collected. */
  readonly roots: () => { has(image: Digest): boolean } | undefined
  readonly now: () => Millis
  readonly onCollected: (collection: Collection) => void
  /** Size and free bytes of the file system. */
  readonly measure?: (directory: string) => Promise<{ size: number; free: number }>
}

/** A file system measurement is cached for this long, or until this many bytes have been written. */
const MEASUREMENT_TTL = { ms: 1_000, bytes: 16 * 1024 * 1024 }

export function createSpace(init: SpaceInit): Space {
  const { store, now, measure = ofFileSystem } = init
  let measured: { size: number; free: number; at: Millis } | undefined
  let written = 0
  let collecting: Promise<unknown> = Promise.resolve()

  const disk = async (): Promise<{ size: number; free: number }> => {
    if (
      measured === undefined ||
      written > MEASUREMENT_TTL.bytes ||
      Math.abs(now() - measured.at) > MEASUREMENT_TTL.ms
    ) {
      written = 0
      measured = { ...(await measure(init.directory)), at: now() }
    }
    return { size: measured.size, free: Math.max(0, measured.free - written) }
  }
  const use = async (): Promise<SpaceUse> => {
    const { size, free } = await disk()
    const { quota, minFree } = init.limits()
    return { used: store.bytes() + store.waste(), quota: inBytes(quota, size), free, minFree: inBytes(minFree, size) }
  }
  const fits = ({ used, quota, free, minFree }: SpaceUse, room: number): boolean =>
    used + room <= quota && free - room >= minFree

  const collectNow = async ({ dryRun = false, ...options }: Parameters<Space['collect']>[0]): Promise<Collection> => {
    const { quota, free, minFree } = await use()
    const roots = init.roots()
    if (roots === undefined) return { images: [], chunks: [], bytes: 0 }
    // No await between deciding and removing, so an image cannot come into use in between.
    const limits = { quota: options.beside === true ? Number.POSITIVE_INFINITY : quota - store.waste(), free, minFree }
    const collection = decideCollection({ ...store.state(), roots, ...limits, now: now() }, options)
    if (dryRun) return collection
    await store.remove(collection)
    measured = undefined
    // Removed chunks share packs with live ones, so their space is free only after compaction.
    if (options.room !== undefined && store.waste() > 0 && !fits(await use(), options.room)) {
      await store.reclaim()
      measured = undefined
    }
    if (collection.images.length > 0 || collection.chunks.length > 0) init.onCollected(collection)
    return collection
  }
  const collect: Space['collect'] = options => {
    const mine = collecting.then(() => collectNow(options))
    collecting = mine.catch(() => undefined)
    return mine
  }

  /** The total size of the writes in progress, which already count against the limits. */
  let reserved = 0
  store.guard(async bytes => {
    reserved += bytes
    const done = (): void => {
      reserved -= bytes
      written += bytes
    }
    try {
      if (fits(await use(), reserved)) return done
      if (store.waste() > 0) {
        await store.reclaim()
        measured = undefined
      }
      if (!fits(await use(), reserved)) {
        await collect({ room: reserved })
        const state = await use()
        if (!fits(state, reserved)) throw noRoom(state, reserved)
      }
      return done
    } catch (error) {
      reserved -= bytes
      throw error
    }
  })
  return { use, collect }
}

export const inBytes = (amount: Amount, size: number): number =>
  'bytes' in amount ? amount.bytes : Math.floor(size * amount.share)

async function ofFileSystem(directory: string): Promise<{ size: number; free: number }> {
  const { bsize, blocks, bavail } = await statfs(directory)
  return { size: bsize * blocks, free: bsize * bavail }
}

function noRoom({ used, quota, free, minFree }: SpaceUse, room: number): FleetError {
  const advice = 'see which images are kept and why with "fleetctl image list", then remove or unpin one'
  return used + room > quota
    ? new FleetError(
        'no-space',
        `the image store has reached its quota: ${mib(used)} of ${mib(quota)} are used, and no image can be removed automatically; ${advice}, or raise --quota`,
        { detail: { used, quota } },
      )
    : new FleetError(
        'no-space',
        `not enough disk space for the image store: ${mib(free)} is free and --min-free reserves ${mib(minFree)}; free some space, or ${advice}`,
        { detail: { free, minFree } },
      )
}

/** Formats a size in MiB for messages. */
export const mib = (bytes: number): string => `${(bytes / 2 ** 20).toFixed(bytes < 100 * 2 ** 20 ? 1 : 0)} MiB`

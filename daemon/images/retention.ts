import type { Logger } from 'pino'
import { type Digest, FleetError, type Millis, toFleetError } from '../../protocol/index.ts'
import {
  type Collection,
  createSpace,
  type ImageCatalog,
  mib,
  type SpaceLimits,
  type SpaceUse,
  type StoreMaintenance,
} from '../../rollout/index.ts'
import type { Pins } from './pins.ts'

/** Interval of the background collection, which removes unreferenced chunks and enforces the space limits. */
const COLLECT_INTERVAL_MS = 600_000

/**
 * The fraction of the store's quota that is reserved for rollouts. Replicas cannot be evicted, so they must not use it.
 */
const ROLLOUT_RESERVE = 1 / 4

/**
 * Why an image may not be collected. `busy`: it is being fetched, unpacked, verified or exported. `copy`: this node is
 * a replica holder, the assigned holders do not have the image yet, or the fleet needs it and too few members keep it.
 */
export type RetentionReason = 'running' | 'previous' | 'staged' | 'wanted' | 'pinned' | 'busy' | 'copy'

export interface CollectionReport extends Collection {
  readonly space: SpaceUse
}

/** Decides which images stay in the store, and garbage-collects the rest. */
export interface Retention {
  /** Takes a snapshot of the reasons to keep each image. An image without reasons may be garbage-collected. */
  whyKept(): (image: Digest) => readonly RetentionReason[]
  isPinned(image: Digest): boolean
  pin(image: Digest, pinned: boolean): Promise<void>
  /** Removes an image and returns the bytes freed. If the image is in use, throws `refused` with the reasons. */
  remove(image: Digest): Promise<number>
  collect(options: { all: boolean; dryRun: boolean }): Promise<CollectionReport>
  /** Total size of all stored chunks. */
  bytes(): number
  space(): Promise<SpaceUse>
  /**
   * Whether a replica of this size would fit after garbage collection, without using the part of the store's quota that
   * is reserved for rollouts.
   */
  hasRoomForCopy(bytes: number): Promise<boolean>
  /** Garbage-collects images until the store has room for `bytes` bytes. Returns false if it cannot free enough. */
  makeRoom(bytes: number): Promise<boolean>
  /**
   * Like `makeRoom`, but frees disk space for a slot, so the store's quota is ignored. Throws `no-space` on failure.
   */
  makeRoomBeside(bytes: number): Promise<void>
  /** Protects an image from collection while `work` runs. */
  during<T>(image: Digest, work: () => Promise<T>): Promise<T>
  stop(): Promise<void>
}

export interface RetentionInit {
  readonly store: ImageCatalog & StoreMaintenance
  /** Any path on the store's file system. */
  readonly directory: string
  readonly pins: Pins
  readonly limits: () => SpaceLimits
  /** Returns the images in use. Returns undefined during startup, while they are not known yet. */
  readonly needed: () => Iterable<readonly [Digest, RetentionReason]> | undefined
  readonly now: () => Millis
  readonly log: Logger
  readonly onRemoved: (images: readonly Digest[]) => void
}

export function createRetention(init: RetentionInit): Retention {
  const { store, pins, log } = init
  const busy = new Map<Digest, number>()

  const reasons = (): Map<Digest, Set<RetentionReason>> | undefined => {
    const needed = init.needed()
    if (needed === undefined) return undefined
    const all = new Map<Digest, Set<RetentionReason>>()
    const add = (image: Digest, why: RetentionReason): void => {
      const known = all.get(image)
      if (known === undefined) all.set(image, new Set([why]))
      else known.add(why)
    }
    for (const [image, why] of needed) add(image, why)
    for (const image of pins.all()) add(image, 'pinned')
    for (const image of busy.keys()) add(image, 'busy')
    return all
  }
  const space = createSpace({
    store,
    directory: init.directory,
    limits: init.limits,
    roots: reasons,
    now: init.now,
    onCollected({ images, chunks, bytes }) {
      log.info(
        { event: 'images-collected', images, chunks: chunks.length, bytes },
        `garbage-collected ${images.length} images and ${chunks.length} chunks, freeing ${bytes} bytes`,
      )
      if (images.length > 0) init.onRemoved(images)
    },
  })
  const whyKept: Retention['whyKept'] = () => {
    const all = reasons()
    return image => [...(all?.get(image) ?? [])]
  }
  const collectInBackground = (): void => {
    space
      .collect({})
      .catch(error => log.error({ err: error, reason: toFleetError(error).message }, 'image garbage collection failed'))
  }
  const timer = setInterval(collectInBackground, COLLECT_INTERVAL_MS)

  const lackingFor = async (bytes: number): Promise<number> => {
    const { used, quota, free, minFree } = await space.use()
    return Math.max(used + bytes - quota, bytes + minFree - free)
  }

  return {
    whyKept,
    isPinned: image => pins.has(image),
    pin: (image, pinned) => pins.set(image, pinned),
    async remove(image) {
      const stored = store.image(image)
      if (stored === undefined) return 0
      const { name, version } = stored.manifest
      if (init.needed() === undefined)
        throw new FleetError('unavailable', 'the daemon is still starting; try again in a moment')
      const kept = whyKept()(image)
      if (kept.length > 0)
        throw new FleetError(
          'refused',
          `cannot remove ${name}:${version}, which is needed on this host: ${kept.map(each => REASON[each]).join(', ')}${kept.includes('pinned') ? `; unpin it first: fleetctl image unpin ${name}:${version}` : ''}`,
          { detail: { kept } },
        )
      await store.remove({ images: [image], chunks: [] })
      init.onRemoved([image])
      return (await space.collect({})).bytes
    },
    async collect(options) {
      const collection = await space.collect(options)
      return { ...collection, space: await space.use() }
    },
    bytes: store.bytes,
    space: space.use,
    async makeRoom(bytes) {
      if ((await lackingFor(bytes)) <= 0) return true
      await space.collect({ room: bytes })
      return (await lackingFor(bytes)) <= 0
    },
    async makeRoomBeside(bytes) {
      const left = async (): Promise<number> => {
        const { free, minFree } = await space.use()
        return free - minFree
      }
      if ((await left()) >= bytes) return
      await space.collect({ room: bytes, beside: true })
      const most = await left()
      if (most < bytes)
        throw new FleetError(
          'no-space',
          `not enough disk space to unpack the image: it needs ${mib(bytes)}, but only ${mib(Math.max(0, most))} is free after subtracting the --min-free reserve; free some space, or run "fleetctl image list" to see which images are kept and why`,
        )
    },
    async hasRoomForCopy(bytes) {
      const { used, quota, free, minFree } = await space.use()
      const left = quota * ROLLOUT_RESERVE
      const lacking = Math.max(used + bytes + left - quota, bytes + minFree - free)
      return lacking <= 0 || (await space.collect({ room: bytes + left, dryRun: true })).bytes >= lacking
    },
    async during(image, work) {
      busy.set(image, (busy.get(image) ?? 0) + 1)
      try {
        store.use(image)
        return await work()
      } finally {
        const left = busy.get(image)! - 1
        if (left === 0) busy.delete(image)
        else busy.set(image, left)
        store.use(image)
      }
    },
    async stop() {
      clearInterval(timer)
    },
  }
}

const REASON: Readonly<Record<RetentionReason, string>> = {
  running: 'a layer runs it',
  previous: 'a layer keeps it for rollback',
  staged: 'it is unpacked on this host',
  wanted: 'a rollout is distributing it',
  pinned: 'it is pinned',
  busy: 'it is being fetched, unpacked, verified or exported',
  copy: 'this node keeps a copy for the fleet, as a replica or for a rollback or failover',
}

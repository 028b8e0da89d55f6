import { isDeepStrictEqual } from 'node:util'
import pLimit from 'p-limit'
import type { Logger } from 'pino'
import { type Digest, type Inventory, toFleetError } from '../../../protocol/index.ts'
import type { StoredImage } from '../../../rollout/index.ts'
import type { ImageFetcher, ImageLookup } from '../types.ts'
import { createReplicaPlacement, type LocalReplicas, type PlacementInit, type ReplicaLookup } from './placement.ts'

/** Interval of the check for missing replicas. */
const CHECK_INTERVAL_MS = 5_000
/** How long an image is assumed to be complete before it is rechecked. The scrubber may drop chunks at any time. */
const COMPLETE_TTL_MS = 3_600_000
const MAX_CONCURRENT_FETCHES = 2
/**
 * A download without progress for this long is aborted, so that it does not block others, and is retried at the next
 * check. The timeout is long enough to fetch one part of an image's index over the slowest link.
 */
const STALL_TIMEOUT_MS = 150_000
/** After running out of space, the node waits this long before it tries again. */
const FULL_RETRY_MS = 600_000

export interface Replicator extends ReplicaLookup, LocalReplicas {
  /**
   * Rechecks which images are complete, after a chunk was lost. Otherwise peers might drop their copies of an image
   * that this node wrongly reports as complete.
   */
  recheck(): void
  /** Schedules a check, because the wanted replicas have changed. */
  consider(): void
  stop(): Promise<void>
}

export interface ReplicatorInit extends PlacementInit {
  readonly images: Pick<ImageLookup, 'get'> & Pick<ImageFetcher, 'learn' | 'fetch'>
  /** The images that this node must fetch although no replicas of them were ordered. */
  readonly unordered?: () => readonly Digest[]
  /** Whether a chunk is on this disk. */
  readonly has: (chunk: Digest) => boolean
  /** Whether the store would have room for another `bytes` bytes after garbage collection. */
  readonly hasRoom: (bytes: number) => Promise<boolean>
  readonly log: Logger
  /** Called when the result of `inventory`, `isWhole` or `isFull` may have changed. */
  readonly onChange: () => void
}

interface Fetching {
  readonly done: Promise<void>
  /** Aborts the download when the image is no longer assigned to this node. */
  readonly drop: () => void
}

/**
 * Keeps the wanted number of replicas as members come and go. The assignment follows from the member list, so it needs
 * no coordination: when a holder leaves or is full, the next node in line downloads the image.
 */
export function createReplicator(init: ReplicatorInit): Replicator {
  const { images, now, log } = init
  const stopping = new AbortController()
  const limit = pLimit(MAX_CONCURRENT_FETCHES)
  const fetching = new Map<Digest, Fetching>()
  const completeAt = new Map<Digest, number>()
  let fullUntil: number | undefined
  let hasLostChunks = false
  let soon: NodeJS.Immediate | undefined

  const isWhole = (image: Digest): boolean => {
    const stored = images.get(image)
    const since = completeAt.get(image)
    if (stored !== undefined && since !== undefined && now() - since < COMPLETE_TTL_MS) return true
    if (stored?.index.every(({ digest }) => init.has(digest)) === true) {
      completeAt.set(image, now())
      return true
    }
    completeAt.delete(image)
    return false
  }

  const isFull = (): boolean => fullUntil !== undefined
  const placement = createReplicaPlacement(init, { isWhole, isFull })
  const changed = (): void => {
    placement.invalidate()
    init.onChange()
  }

  /** The summary of this node's image replicas that was last put in its health report. */
  let reported: Inventory | undefined

  const setFull = (image: StoredImage, lacking: number): void => {
    const { name, version } = image.manifest
    if (fullUntil === undefined)
      log.warn(
        { event: 'copy-no-room', image: image.digest, lacking },
        `not enough space for a replica of ${name}:${version}; other members will hold it`,
      )
    fullUntil = now() + FULL_RETRY_MS
    changed()
  }
  const fetch = async (image: Digest, dropped: AbortSignal): Promise<void> => {
    const stalled = new AbortController()
    const timer = setTimeout(() => stalled.abort(), STALL_TIMEOUT_MS)
    const signal = AbortSignal.any([stopping.signal, stalled.signal, dropped])
    try {
      signal.throwIfAborted()
      const stored = await images.learn(image, signal, () => timer.refresh())
      const lacking = stored.index.reduce((sum, { digest, length }) => sum + (init.has(digest) ? 0 : length), 0)
      // Check first, so that useful images are not evicted for a replica that would not fit anyway.
      if (!(await init.hasRoom(lacking))) return setFull(stored, lacking)
      if (fullUntil !== undefined) {
        fullUntil = undefined
        changed()
      }
      await images.fetch(image, { signal, onProgress: () => timer.refresh() })
      changed()
    } catch (error) {
      if (stopping.signal.aborted || dropped.aborted) return
      const { code, message } = toFleetError(error)
      log.warn({ image, reason: message }, `failed to replicate image ${image}`)
      const stored = images.get(image)
      // Treat a failing disk as a full one.
      if ((code === 'no-space' || code === 'internal') && stored !== undefined) setFull(stored, 0)
    } finally {
      clearTimeout(timer)
      fetching.delete(image)
    }
  }
  const reconcile = (): void => {
    soon = undefined
    if (stopping.signal.aborted) return
    if (hasLostChunks) {
      hasLostChunks = false
      completeAt.clear()
      changed()
    }
    placement.invalidate()
    const { byImage, holdersOf } = placement.current()
    // A change in membership or in the requested replica counts can alter the replicas that this node reports, even
    // without a download.
    if (!isDeepStrictEqual(reported, placement.inventory())) init.onChange()
    for (const image of completeAt.keys()) if (images.get(image) === undefined) completeAt.delete(image)
    // A node that ran out of space tries again after FULL_RETRY_MS: it fetches the replicas that it would be assigned
    // if it had room.
    const mayTry = fullUntil === undefined || now() >= fullUntil
    const tried = fullUntil !== undefined && mayTry ? placement.assignment(false) : holdersOf
    // Compute the assignment as if this node had room, so that lacking space for one image does not cancel other
    // downloads.
    const withRoom = fullUntil === undefined ? holdersOf : placement.assignment(false)
    const unordered = init.unordered?.() ?? []
    for (const [image, { drop }] of fetching) {
      const wanted = byImage.get(image) ?? []
      if (!placement.isMine(wanted, withRoom) && !unordered.includes(image)) drop()
    }
    const ordered = [...byImage].flatMap(([image, wanted]) => (placement.isMine(wanted, tried) ? [image] : []))
    const missing = [...ordered, ...(mayTry ? unordered : [])].filter(image => !isWhole(image))
    if (mayTry && fullUntil !== undefined && missing.length === 0) {
      fullUntil = undefined
      changed()
    }
    for (const image of missing) {
      if (fetching.has(image)) continue
      const dropped = new AbortController()
      fetching.set(image, {
        done: limit(() => fetch(image, dropped.signal)),
        drop: () => dropped.abort(),
      })
    }
  }
  const timer = setInterval(reconcile, CHECK_INTERVAL_MS)

  return {
    holders: placement.holders,
    kept: placement.kept,
    inventory() {
      reported = placement.inventory()
      return reported
    },
    status: placement.status,
    isWhole,
    isFull,
    recheck() {
      hasLostChunks = true
    },
    consider() {
      placement.invalidate()
      soon ??= setImmediate(reconcile)
    },
    async stop() {
      stopping.abort()
      clearInterval(timer)
      clearImmediate(soon)
      await Promise.allSettled([...fetching.values()].map(({ done }) => done))
    },
  }
}

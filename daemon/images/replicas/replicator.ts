import { isDeepStrictEqual } from 'node:util'
import pLimit from 'p-limit'
import type { Logger } from 'pino'
import type { MemberSnapshot } from '../../../membership/index.ts'
import { type Digest, type Inventory, LIMITS, type NodeId, toFleetError } from '../../../protocol/index.ts'
import {
  createAssignment,
  inventoryOf,
  type ReplicaCandidate,
  type StoredImage,
  vouchedFor,
  type WantedCopies,
} from '../../../rollout/index.ts'
import type { ImageFetcher, ImageLookup } from '../images.ts'

/** Extra candidates to ask for an image, in case a recent membership change has moved its replicas. */
const EXTRA_HOLDERS = 2
/** Interval of the check for missing replicas. */
const CHECK_INTERVAL_MS = 5_000
/** A failed holder may only be restarting, so it is not replaced for this long. */
const FAILURE_GRACE_MS = 10_000
/** How long an image is assumed to stay complete. It is rechecked because the scrubber may drop chunks. */
const COMPLETE_TTL_MS = 3_600_000
const MAX_CONCURRENT_FETCHES = 2
/**
 * A download without progress for this long is aborted, so that it does not block others, and is retried at the next
 * check. Longer than the slowest index part may take.
 */
const STALL_TIMEOUT_MS = 150_000
/** After running out of space, the node waits this long before it tries again. */
const FULL_RETRY_MS = 600_000
/** How long a computed assignment is cached, unless it is invalidated. */
const ASSIGNMENT_TTL_MS = 500

/** The replication status of one image. */
export interface ReplicaStatus {
  /** The desired number of replicas. */
  readonly wanted: number
  /** The assigned holders, and whether each has the complete image. Fewer than `wanted` in a small fleet. */
  readonly keepers: readonly { readonly node: NodeId; readonly whole: boolean }[]
}

export interface Replicator {
  /** Members likely to have this image: its replica holders and the node that received the push. */
  holders(image: Digest): readonly NodeId[]
  /**
   * Images that this node must keep: those assigned or pushed to it, and those that it has while more than one assigned
   * holder does not.
   */
  kept(): readonly Digest[]
  /** Undefined if no replicas of the image are wanted. */
  standing(image: Digest): ReplicaStatus | undefined
  /** The summary for the health report, if this node keeps more images than the report can list. */
  inventory(): Inventory | undefined
  /** Whether all chunks of an image are stored here. */
  isWhole(image: Digest): boolean
  /** Whether this node lacks space for its replicas, so that others must take them. */
  isFull(): boolean
  /**
   * Rechecks all images after a chunk was lost, since other nodes drop their copies when this one claims to have it.
   */
  recheck(): void
  /** Schedules a check, because the wanted replicas have changed. */
  consider(): void
  stop(): Promise<void>
}

export interface ReplicatorInit {
  readonly self: NodeId
  /** All images that need replicas. An image may be listed more than once. */
  readonly wanted: () => readonly WantedCopies[]
  readonly images: Pick<ImageLookup, 'get'> & Pick<ImageFetcher, 'learn' | 'fetch'>
  /** Whether a chunk is on this disk. */
  readonly has: (chunk: Digest) => boolean
  /** Whether `bytes` more would fit in the store after a collection. */
  readonly hasRoom: (bytes: number) => Promise<boolean>
  readonly members: () => readonly MemberSnapshot[]
  readonly now: () => number
  readonly log: Logger
  /** Called when the result of `inventory`, `isWhole` or `isFull` may have changed. */
  readonly onChange: () => void
}

const isReachable = ({ status }: Pick<MemberSnapshot, 'status'>): boolean => status === 'alive' || status === 'suspect'

interface Survey {
  readonly at: number
  readonly byImage: ReadonlyMap<Digest, readonly WantedCopies[]>
  readonly keepersOf: ReturnType<typeof createAssignment>
  readonly members: ReadonlyMap<NodeId, MemberSnapshot>
  /** Per holder: the images assigned to it, and those that its inventory confirms. */
  readonly assigned: ReadonlyMap<NodeId, readonly Digest[]>
  readonly vouched: ReadonlyMap<NodeId, ReadonlySet<Digest>>
  /** Computed on first use. */
  kept: readonly Digest[] | undefined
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
  const { self, images, now, log } = init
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

  const candidateOf = (member: MemberSnapshot, isFull: boolean): ReplicaCandidate =>
    member.id === self
      ? { id: self, zone: member.zone, full: isFull, holds: isWhole }
      : { id: member.id, zone: member.zone, full: member.full, holds: image => member.whole.includes(image) }
  const stays = ({ status, since, class: kind }: MemberSnapshot): boolean =>
    kind !== 'intermittent' && (isReachable({ status }) || (status === 'failed' && now() - since < FAILURE_GRACE_MS))
  const assignment = (isFull = fullUntil !== undefined) =>
    createAssignment(
      init
        .members()
        .filter(stays)
        .map(member => candidateOf(member, isFull)),
    )

  /** Computes the wanted replicas and their current assignment. */
  const survey = (): Survey => {
    const byImage = new Map<Digest, WantedCopies[]>()
    for (const wanted of init.wanted()) {
      const others = byImage.get(wanted.image)
      if (others === undefined) byImage.set(wanted.image, [wanted])
      else others.push(wanted)
    }
    const keepersOf = assignment()
    const members = new Map(init.members().map(each => [each.id, each]))
    const assigned = new Map<NodeId, Digest[]>()
    for (const [image, wanted] of byImage)
      for (const node of new Set(wanted.flatMap(each => keepersOf(each)))) {
        if (!assigned.has(node)) assigned.set(node, [])
        assigned.get(node)!.push(image)
      }
    const vouched = new Map(
      [...assigned].map(([node, its]) => [node, new Set(vouchedFor(its, members.get(node)?.inventory ?? null))]),
    )
    return { at: now(), byImage, keepersOf, members, assigned, vouched, kept: undefined }
  }
  let last: Survey | undefined
  const state = (): Survey => {
    if (last === undefined || Math.abs(now() - last.at) > ASSIGNMENT_TTL_MS) last = survey()
    return last
  }
  const changed = (): void => {
    last = undefined
    init.onChange()
  }

  const statusOf = (wanted: readonly WantedCopies[], { keepersOf, members, vouched }: Survey): ReplicaStatus => {
    const most = wanted.reduce((a, b) => (b.copies > a.copies ? b : a))
    const holds = (node: NodeId): boolean => {
      const member = members.get(node)
      if (node === self) return isWhole(most.image)
      if (member === undefined || !isReachable(member)) return false
      return member.whole.includes(most.image) || vouched.get(node)?.has(most.image) === true
    }
    return { wanted: most.copies, keepers: keepersOf(most).map(node => ({ node, whole: holds(node) })) }
  }
  const isMine = (wanted: readonly WantedCopies[], keepersOf: Survey['keepersOf']): boolean =>
    wanted.some(each => each.origin === self || keepersOf(each).includes(self))
  /** Keeps a former replica while the new holders catch up. One stuck holder does not make every node keep it. */
  const isNeeded = (image: Digest, wanted: readonly WantedCopies[], now: Survey): boolean => {
    if (!isWhole(image)) return false
    const { keepers } = statusOf(wanted, now)
    return keepers.length > 0 && keepers.filter(({ whole }) => whole).length < Math.max(1, keepers.length - 1)
  }
  const kept = (): readonly Digest[] => {
    const now = state()
    now.kept ??= [...now.byImage]
      .filter(([image, wanted]) => isMine(wanted, now.keepersOf) || isNeeded(image, wanted, now))
      .map(([image]) => image)
    return now.kept
  }
  const inventory = (): Inventory | undefined => {
    const mine = state().assigned.get(self)
    return mine !== undefined && kept().length > LIMITS.namedCopies ? inventoryOf(mine, isWhole) : undefined
  }
  /** The inventory last given to the health report. */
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
    last = survey()
    const { byImage, keepersOf } = last
    // The inventory also changes without a download, when membership or the orders change.
    if (!isDeepStrictEqual(reported, inventory())) init.onChange()
    for (const image of completeAt.keys()) if (images.get(image) === undefined) completeAt.delete(image)
    // After FULL_RETRY_MS, a full node tries again as if it had space.
    const tried = fullUntil !== undefined && now() >= fullUntil ? assignment(false) : keepersOf
    // Running out of space for one image does not cancel the downloads already admitted.
    const withRoom = fullUntil === undefined ? keepersOf : assignment(false)
    for (const [image, { drop }] of fetching) {
      const wanted = byImage.get(image)
      if (wanted === undefined || !isMine(wanted, withRoom)) drop()
    }
    for (const [image, wanted] of byImage) {
      if (fetching.has(image) || !isMine(wanted, tried) || isWhole(image)) continue
      const dropped = new AbortController()
      fetching.set(image, {
        done: limit(() => fetch(image, dropped.signal)),
        drop: () => dropped.abort(),
      })
    }
  }
  const timer = setInterval(reconcile, CHECK_INTERVAL_MS)

  return {
    holders(image) {
      const { byImage, keepersOf } = state()
      return [
        ...new Set(
          (byImage.get(image) ?? []).flatMap(wanted => [
            ...(wanted.origin === undefined ? [] : [wanted.origin]),
            ...keepersOf(wanted, EXTRA_HOLDERS),
          ]),
        ),
      ]
    },
    kept,
    inventory() {
      reported = inventory()
      return reported
    },
    standing(image) {
      const now = state()
      const wanted = now.byImage.get(image)
      return wanted && statusOf(wanted, now)
    },
    isWhole,
    isFull: () => fullUntil !== undefined,
    recheck() {
      hasLostChunks = true
    },
    consider() {
      last = undefined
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

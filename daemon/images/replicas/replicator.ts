import { isDeepStrictEqual } from 'node:util'
import pLimit from 'p-limit'
import type { Logger } from 'pino'
import type { MemberView } from '../../../membership/index.ts'
import { type Digest, type Inventory, LIMITS, type NodeId, toFleetError } from '../../../protocol/index.ts'
import {
  createAssignment,
  inventoryOf,
  type KeeperCandidate,
  type StoredImage,
  vouchedFor,
  type WantedCopies,
} from '../../../rollout/index.ts'
import type { Images } from '../images.ts'

/** Members are asked for an image although the last changes of who is here may have made others its keepers. */
const SLACK = 2
/** How often it is looked whether something is missing here. Milliseconds. */
const LOOK_EVERY = 5_000
/** Who is found failed may only be starting again: nobody takes its place for so long. Milliseconds. */
const GRACE = 10_000
/** What was found complete is not looked at again for this long: a scrub may have taken some of it. Milliseconds. */
const TRUST_FOR = 3_600_000
const AT_ONCE = 2
/** A copy that gets no further for this long is left, for the next look to try again: it must not keep others waiting. Longer than a part of an index may take to come. Milliseconds. */
const STALL = 150_000
/** Who had no room looks this much later whether there is some now. Milliseconds. */
const FULL_FOR = 600_000
/** For how long it is believed who keeps what, where nobody said that it has changed. Milliseconds. */
const FRESH = 500

/** How it stands with the copies of an image. */
export interface Standing {
  /** How many members are to keep it. */
  readonly wanted: number
  /** Those who do, and whether they have all of it yet. Fewer than wanted where there are no more members that stay. */
  readonly keepers: readonly { readonly node: NodeId; readonly whole: boolean }[]
}

export interface Keeper {
  /** Members that should have this image: its keepers, and whoever took the push. */
  holders(image: Digest): readonly NodeId[]
  /** Images that this node is one of the keepers of, or took the push of, and those that it has while more than one of their keepers does not. */
  kept(): readonly Digest[]
  /** Undefined where nobody wants copies of it. */
  standing(image: Digest): Standing | undefined
  /** For the vitals, where more is kept than they name. */
  inventory(): Inventory | undefined
  /** Whether all of an image is here. */
  isWhole(image: Digest): boolean
  /** There is no room here for what this node was to keep: others have to. */
  isFull(): boolean
  /** A chunk was lost: what was found whole is gone through anew at the next look, since others give up their copies for it. */
  recheck(): void
  /** Other copies are wanted than before: looks soon. */
  consider(): void
  stop(): Promise<void>
}

export interface KeeperInit {
  readonly self: NodeId
  /** All images that are to have copies. One may be wanted for several reasons. */
  readonly wanted: () => readonly WantedCopies[]
  readonly images: Pick<Images, 'get' | 'learn' | 'fetch'>
  /** Whether a chunk is on this disk. */
  readonly has: (chunk: Digest) => boolean
  /** Whether the store can take so many bytes more, with what may go gone. */
  readonly hasRoom: (bytes: number) => Promise<boolean>
  readonly members: () => readonly MemberView[]
  readonly now: () => number
  readonly log: Logger
  /** What `inventory`, `isWhole` or `isFull` say is another thing now. */
  readonly onChange: () => void
}

const isHere = ({ status }: Pick<MemberView, 'status'>): boolean => status === 'alive' || status === 'suspect'

interface Survey {
  readonly at: number
  readonly byImage: ReadonlyMap<Digest, readonly WantedCopies[]>
  readonly keepersOf: ReturnType<typeof createAssignment>
  readonly members: ReadonlyMap<NodeId, MemberView>
  /** By keeper: the images that are assigned to it, and those of them that its inventory vouches for. */
  readonly assigned: ReadonlyMap<NodeId, readonly Digest[]>
  readonly vouched: ReadonlyMap<NodeId, ReadonlySet<Digest>>
  /** Found when somebody asks for it. */
  kept: readonly Digest[] | undefined
}

interface Fetching {
  readonly done: Promise<void>
  /** It is not this node's to keep any more. */
  readonly drop: () => void
}

/**
 * Sees to it that what is to have copies has them, whoever goes away. Who keeps them follows from who is a member, so nobody has to be asked or
 * told; when one of them is gone, or has no room, the next in line fetches the content.
 */
export function createKeeper(init: KeeperInit): Keeper {
  const { self, images, now, log } = init
  const stopping = new AbortController()
  const limit = pLimit(AT_ONCE)
  const fetching = new Map<Digest, Fetching>()
  const completeAt = new Map<Digest, number>()
  let fullUntil: number | undefined
  let hasLostChunks = false
  let soon: NodeJS.Immediate | undefined

  const isWhole = (image: Digest): boolean => {
    const stored = images.get(image)
    const since = completeAt.get(image)
    if (stored !== undefined && since !== undefined && now() - since < TRUST_FOR) return true
    if (stored?.index.every(({ digest }) => init.has(digest)) === true) {
      completeAt.set(image, now())
      return true
    }
    completeAt.delete(image)
    return false
  }

  const candidateOf = (member: MemberView, isFull: boolean): KeeperCandidate =>
    member.id === self
      ? { id: self, zone: member.zone, full: isFull, holds: isWhole }
      : { id: member.id, zone: member.zone, full: member.full, holds: image => member.whole.includes(image) }
  const stays = ({ status, since, class: kind }: MemberView): boolean =>
    kind !== 'intermittent' && (isHere({ status }) || (status === 'failed' && now() - since < GRACE))
  const assignment = (isFull = fullUntil !== undefined) =>
    createAssignment(
      init
        .members()
        .filter(stays)
        .map(member => candidateOf(member, isFull)),
    )

  /** What is wanted, by image, and who keeps what, as it is now. */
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
    if (last === undefined || Math.abs(now() - last.at) > FRESH) last = survey()
    return last
  }
  const changed = (): void => {
    last = undefined
    init.onChange()
  }

  const standingOf = (wanted: readonly WantedCopies[], { keepersOf, members, vouched }: Survey): Standing => {
    const most = wanted.reduce((a, b) => (b.copies > a.copies ? b : a))
    const holds = (node: NodeId): boolean => {
      const member = members.get(node)
      if (node === self) return isWhole(most.image)
      if (member === undefined || !isHere(member)) return false
      return member.whole.includes(most.image) || vouched.get(node)?.has(most.image) === true
    }
    return { wanted: most.copies, keepers: keepersOf(most).map(node => ({ node, whole: holds(node) })) }
  }
  const isMine = (wanted: readonly WantedCopies[], keepersOf: Survey['keepersOf']): boolean =>
    wanted.some(each => each.origin === self || keepersOf(each).includes(self))
  /** One that cannot get it must not make everybody keep it who ever had it. */
  const isNeeded = (image: Digest, wanted: readonly WantedCopies[], now: Survey): boolean => {
    if (!isWhole(image)) return false
    const { keepers } = standingOf(wanted, now)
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
  /** What the vitals were given last. */
  let told: Inventory | undefined

  const setFull = (image: StoredImage, lacking: number): void => {
    const { name, version } = image.manifest
    if (fullUntil === undefined)
      log.warn(
        { event: 'copy-no-room', image: image.digest, lacking },
        `there is no room here for a copy of ${name}:${version}: other members are to keep it`,
      )
    fullUntil = now() + FULL_FOR
    changed()
  }
  const fetch = async (image: Digest, dropped: AbortSignal): Promise<void> => {
    const stalled = new AbortController()
    const timer = setTimeout(() => stalled.abort(), STALL)
    const signal = AbortSignal.any([stopping.signal, stalled.signal, dropped])
    try {
      signal.throwIfAborted()
      const stored = await images.learn(image, signal, () => timer.refresh())
      const lacking = stored.index.reduce((sum, { digest, length }) => sum + (init.has(digest) ? 0 : length), 0)
      // Seen beforehand: what is of use here would be given up for a copy that cannot be had whole.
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
      log.warn({ image, reason: message }, `an image could not be copied here: ${image}`)
      const stored = images.get(image)
      // A disk that fails has no room either.
      if ((code === 'no-space' || code === 'internal') && stored !== undefined) setFull(stored, 0)
    } finally {
      clearTimeout(timer)
      fetching.delete(image)
    }
  }
  const look = (): void => {
    soon = undefined
    if (stopping.signal.aborted) return
    if (hasLostChunks) {
      hasLostChunks = false
      completeAt.clear()
      changed()
    }
    last = survey()
    const { byImage, keepersOf } = last
    // It changes also when nothing is fetched: members come and go, and copies are no longer wanted.
    if (!isDeepStrictEqual(told, inventory())) init.onChange()
    for (const image of completeAt.keys()) if (images.get(image) === undefined) completeAt.delete(image)
    // Who had no room looks again after a while, as if it had some.
    const tried = fullUntil !== undefined && now() >= fullUntil ? assignment(false) : keepersOf
    // Who has no room for one image has had it for those that are on their way.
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
  const timer = setInterval(look, LOOK_EVERY)

  return {
    holders(image) {
      const { byImage, keepersOf } = state()
      return [
        ...new Set(
          (byImage.get(image) ?? []).flatMap(wanted => [
            ...(wanted.origin === undefined ? [] : [wanted.origin]),
            ...keepersOf(wanted, SLACK),
          ]),
        ),
      ]
    },
    kept,
    inventory() {
      told = inventory()
      return told
    },
    standing(image) {
      const now = state()
      const wanted = now.byImage.get(image)
      return wanted && standingOf(wanted, now)
    },
    isWhole,
    isFull: () => fullUntil !== undefined,
    recheck() {
      hasLostChunks = true
    },
    consider() {
      last = undefined
      soon ??= setImmediate(look)
    },
    async stop() {
      stopping.abort()
      clearInterval(timer)
      clearImmediate(soon)
      await Promise.allSettled([...fetching.values()].map(({ done }) => done))
    },
  }
}

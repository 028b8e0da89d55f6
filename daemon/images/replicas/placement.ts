import type { MemberSnapshot } from '../../../membership/index.ts'
import { type Digest, type Inventory, isReachable, LIMITS, type NodeId } from '../../../protocol/index.ts'
import {
  createAssignment,
  inventoryOf,
  type ReplicaCandidate,
  vouchedFor,
  type WantedCopies,
} from '../../../rollout/index.ts'

/** The number of extra nodes to ask for an image, in case a recent membership change has moved its replicas. */
const EXTRA_HOLDERS = 2
/** How long to wait before replacing a failed replica holder, which may only be restarting. */
const FAILURE_GRACE_MS = 10_000
/** How long a computed assignment is cached, unless it is invalidated. */
const ASSIGNMENT_TTL_MS = 500

/** The replication status of one image. */
export interface ReplicaStatus {
  /** The desired number of replicas. */
  readonly wanted: number
  /**
   * The assigned holders, and whether each has the complete image. A small fleet may have fewer holders than `wanted`.
   */
  readonly holders: readonly { readonly node: NodeId; readonly whole: boolean }[]
}

/** Which members should hold which replicas, and which of them do. */
export interface ReplicaLookup {
  /** Members likely to have this image: its replica holders and the node that received the push. */
  holders(image: Digest): readonly NodeId[]
  /**
   * Lists the images that this node must keep: images assigned or pushed to this node, and stored images that too few
   * of their assigned holders have finished downloading.
   */
  kept(): readonly Digest[]
  /** Returns an image's replication status, or undefined if no replicas are wanted. */
  status(image: Digest): ReplicaStatus | undefined
  /** Summarizes this node's replicas for its health report, if there are too many to list individually. */
  inventory(): Inventory | undefined
}

export interface ReplicaPlacement extends ReplicaLookup {
  /**
   * Returns the images that need replicas, and the members assigned to store each one. The result is cached briefly.
   */
  current(): Survey
  invalidate(): void
  /** Computes the replica assignment, using `isFull` in place of the actual state of this node's store. */
  assignment(isFull: boolean): Survey['holdersOf']
  /** Whether this node is assigned a replica of the image, or is the node that the image was pushed to. */
  isMine(wanted: readonly WantedCopies[], holdersOf: Survey['holdersOf']): boolean
}

export interface PlacementInit {
  readonly self: NodeId
  /** All images that need replicas. An image may be listed more than once. */
  readonly wanted: () => readonly WantedCopies[]
  readonly members: () => readonly MemberSnapshot[]
  readonly now: () => number
}

/** The live state of this node's image store, which is more accurate than the node's last health report. */
export interface LocalReplicas {
  /** Whether all chunks of an image are stored here. */
  isWhole(image: Digest): boolean
  /** Whether this node lacks space for its replicas, in which case they are assigned to other nodes. */
  isFull(): boolean
}

interface Survey {
  readonly at: number
  readonly byImage: ReadonlyMap<Digest, readonly WantedCopies[]>
  readonly holdersOf: ReturnType<typeof createAssignment>
  readonly members: ReadonlyMap<NodeId, MemberSnapshot>
  /** `assigned` maps each member to the images that it should store, and `vouched` to those that it reports having. */
  readonly assigned: ReadonlyMap<NodeId, readonly Digest[]>
  readonly vouched: ReadonlyMap<NodeId, ReadonlySet<Digest>>
  /** The images that this node must keep, computed on first use. */
  kept: readonly Digest[] | undefined
}

export function createReplicaPlacement(init: PlacementInit, local: LocalReplicas): ReplicaPlacement {
  const { self, now } = init
  const { isWhole } = local

  const candidateOf = (member: MemberSnapshot, isFull: boolean): ReplicaCandidate =>
    member.id === self
      ? { id: self, zone: member.zone, full: isFull, holds: isWhole }
      : { id: member.id, zone: member.zone, full: member.full, holds: image => member.whole.includes(image) }
  const stays = ({ status, since, class: kind }: MemberSnapshot): boolean =>
    kind !== 'intermittent' && (isReachable({ status }) || (status === 'failed' && now() - since < FAILURE_GRACE_MS))
  /**
   * Returns a function that picks the members that should store an image's replicas. It reads the member list only on
   * first use, since most fleets configure no replicas.
   */
  const assignment = (isFull: boolean): Survey['holdersOf'] => {
    let assign: Survey['holdersOf'] | undefined
    return (wanted, more) => {
      assign ??= createAssignment(
        init
          .members()
          .filter(stays)
          .map(member => candidateOf(member, isFull)),
      )
      return assign(wanted, more)
    }
  }

  /** Computes the wanted replicas and their current assignment. */
  const survey = (): Survey => {
    const byImage = new Map<Digest, WantedCopies[]>()
    for (const wanted of init.wanted()) {
      const others = byImage.get(wanted.image)
      if (others === undefined) byImage.set(wanted.image, [wanted])
      else others.push(wanted)
    }
    const holdersOf = assignment(local.isFull())
    const members = new Map(byImage.size === 0 ? [] : init.members().map(each => [each.id, each]))
    const assigned = new Map<NodeId, Digest[]>()
    for (const [image, wanted] of byImage)
      for (const node of new Set(wanted.flatMap(each => holdersOf(each)))) {
        if (!assigned.has(node)) assigned.set(node, [])
        assigned.get(node)!.push(image)
      }
    const vouched = new Map(
      [...assigned].map(([node, its]) => [node, new Set(vouchedFor(its, members.get(node)?.inventory ?? null))]),
    )
    return { at: now(), byImage, holdersOf, members, assigned, vouched, kept: undefined }
  }
  let last: Survey | undefined
  const current = (): Survey => {
    if (last === undefined || Math.abs(now() - last.at) > ASSIGNMENT_TTL_MS) last = survey()
    return last
  }

  const statusOf = (wanted: readonly WantedCopies[], { holdersOf, members, vouched }: Survey): ReplicaStatus => {
    const most = wanted.reduce((a, b) => (b.copies > a.copies ? b : a))
    const holds = (node: NodeId): boolean => {
      const member = members.get(node)
      if (node === self) return isWhole(most.image)
      if (member === undefined || !isReachable(member)) return false
      return member.whole.includes(most.image) || vouched.get(node)?.has(most.image) === true
    }
    return { wanted: most.copies, holders: holdersOf(most).map(node => ({ node, whole: holds(node) })) }
  }
  const isMine = (wanted: readonly WantedCopies[], holdersOf: Survey['holdersOf']): boolean =>
    wanted.some(each => each.origin === self || holdersOf(each).includes(self))
  /**
   * Whether this node must keep its copy of an image because the nodes now assigned to store the image still lack it.
   * If there are several, one may lack it, so that a stuck node does not force every other node to keep the image.
   */
  const isNeeded = (image: Digest, wanted: readonly WantedCopies[], now: Survey): boolean => {
    if (!isWhole(image)) return false
    const { holders } = statusOf(wanted, now)
    return holders.length > 0 && holders.filter(({ whole }) => whole).length < Math.max(1, holders.length - 1)
  }
  const kept = (): readonly Digest[] => {
    const now = current()
    now.kept ??= [...now.byImage]
      .filter(([image, wanted]) => isMine(wanted, now.holdersOf) || isNeeded(image, wanted, now))
      .map(([image]) => image)
    return now.kept
  }
  const inventory = (): Inventory | undefined => {
    const mine = current().assigned.get(self)
    return mine !== undefined && kept().length > LIMITS.namedCopies ? inventoryOf(mine, isWhole) : undefined
  }

  return {
    holders(image) {
      const { byImage, holdersOf } = current()
      return [
        ...new Set(
          (byImage.get(image) ?? []).flatMap(wanted => [
            ...(wanted.origin === undefined ? [] : [wanted.origin]),
            ...holdersOf(wanted, EXTRA_HOLDERS),
          ]),
        ),
      ]
    },
    kept,
    status(image) {
      const now = current()
      const wanted = now.byImage.get(image)
      return wanted && statusOf(wanted, now)
    },
    inventory,
    current,
    invalidate() {
      last = undefined
    },
    assignment,
    isMine,
  }
}

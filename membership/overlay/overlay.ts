import { type NodeId, sha256 } from '../../protocol/index.ts'
import type { Atlas, Seat } from '../state/node-index.ts'
import { createRings, type Direction, type Place, placeOf, RINGS, type Rings, type Role } from './rings.ts'

/**
 * Views differ for a moment after every change: somebody at most this far before a node on a ring may be its observer
 * in his own view.
 */
const OBSERVER_TOLERANCE = 2 * RINGS
/** While the live are no more than this, with ourselves, all are neighbours. */
const EVERYBODY = 2 * RINGS + 1
/** How many members a node that is no part of the rings attaches to. */
const ATTACHMENTS = 3
const BOTH_WAYS: readonly Direction[] = [-1, 1]

/** Who observes whom and who is connected to whom: K hash rings over the live members (DESIGN §4), as seen by `self`. */
export interface Overlay {
  /** Puts a node on the rings, among the lost, or nowhere. */
  put(node: NodeId, role: Role): void
  has(node: NodeId): boolean
  isLost(node: NodeId): boolean
  /** Live members, with ourselves. */
  readonly size: number
  /** Grows with every change that concerns this node: of its neighbours, or of the lost that would be. What is derived can be kept until then. */
  readonly version: number
  /** The next on each ring: whom we observe. */
  successors(): readonly NodeId[]
  /** The one before on each ring: by whom we are observed. */
  predecessors(): readonly NodeId[]
  /** Successors and predecessors on all rings; everybody while they are few. Whom to keep a link to. */
  neighbours(): readonly NodeId[]
  /** For a node outside the rings: three members by rendezvous hash (Thaler and Ravishankar, 1998). */
  attachments(): readonly NodeId[]
  /**
   * The lost that would be our neighbours if they were back: ours to keep calling. Between them the live members cover every
   * lost one, and each is called by at most 2K, however large the fleet is. All of them when we are alone.
   */
  lostNearby(): readonly NodeId[]
  /** Those before it on each ring: who observes this live member. Where one who `isGone` would be, nobody has taken that place yet. */
  observersOf(subject: NodeId, isGone?: (lost: Seat) => boolean): readonly Seat[]
  /** True when `observer` may be assigned to observe `subject`; either may be gone from the rings by now. */
  mayObserve(observer: NodeId, subject: NodeId): boolean
  /** Who is on the rings, and who is lost. */
  readonly rings: Rings
}

/** Begins with what `like` has, which shares the atlas. */
export function createOverlay(self: NodeId, atlas: Atlas, like?: Overlay): Overlay {
  const rings = like?.rings.clone() ?? createRings(atlas)
  const scores = new Map<NodeId, string>()
  const here = placeOf(self)
  let attaching = false
  /** The positions of the neighbour before us and of the one after us, ring after ring. */
  let arcs: readonly number[] | undefined

  const place = (node: NodeId): Place => atlas.seatOf(node) ?? (node === self ? here : placeOf(node))
  const adjacent = (directions: readonly Direction[], passing?: (lost: Seat) => void): readonly NodeId[] => {
    const from = place(self)
    const found: Seat[] = []
    for (let ring = 0; ring < RINGS; ring++)
      for (const direction of directions) {
        const other = rings.nearest(from, ring, direction, passing)
        if (other !== undefined && !found.includes(other)) found.push(other)
      }
    return found.map(({ node }) => node)
  }
  const concerns = (node: NodeId): boolean => {
    if (attaching || overlay.size <= EVERYBODY + 1) return true
    arcs ??= here.at.flatMap((_, ring) => BOTH_WAYS.map(way => rings.nearest(place(self), ring, way)!.at[ring]!))
    const where = place(node)
    for (let ring = 0; ring < RINGS; ring++) {
      const at = where.at[ring]!
      const before = arcs[2 * ring]!
      const after = arcs[2 * ring + 1]!
      if (before <= after ? before <= at && at <= after : at >= before || at <= after) return true
    }
    return false
  }
  const score = (node: NodeId): string => {
    let known = scores.get(node)
    if (known === undefined) {
      known = sha256(Buffer.from(`fleetd attach ${self} ${node}`))
      scores.set(node, known)
    }
    return known
  }

  const overlay: Overlay & { size: number; version: number } = {
    rings,
    size: like?.size ?? 0,
    version: 0,
    put(node, role) {
      const before = rings.roleOf(node)
      if (before === role) return
      const concerned = concerns(node)
      rings.put(node, role)
      if (role === 'live') overlay.size += 1
      if (before === 'live') overlay.size -= 1
      if (role === 'none') scores.delete(node)
      if (!concerned) return
      overlay.version += 1
      arcs = undefined
    },
    has: node => rings.roleOf(node) === 'live',
    isLost: node => rings.roleOf(node) === 'lost',
    successors: () => adjacent([1]),
    predecessors: () => adjacent([-1]),
    neighbours: () =>
      overlay.size <= EVERYBODY ? [...rings.live()].filter(node => node !== self) : adjacent(BOTH_WAYS),
    attachments() {
      attaching = true
      const best: NodeId[] = []
      for (const node of rings.live()) {
        if (node === self) continue
        const index = best.findIndex(other => score(node) < score(other))
        if (index >= 0) best.splice(index, 0, node)
        else if (best.length < ATTACHMENTS) best.push(node)
        if (best.length > ATTACHMENTS) best.pop()
      }
      return best
    },
    lostNearby() {
      const found = new Set<NodeId>()
      adjacent(BOTH_WAYS, ({ node }) => found.add(node))
      return [...found]
    },
    observersOf(subject, isGone) {
      const to = place(subject)
      const found: Seat[] = []
      let isVacant = false
      const passing = (lost: Seat): void => {
        isVacant ||= isGone?.(lost) === true
      }
      for (let ring = 0; ring < RINGS; ring++) {
        isVacant = false
        const observer = rings.nearest(to, ring, -1, passing)
        if (observer !== undefined && !isVacant && !found.includes(observer)) found.push(observer)
      }
      return found
    },
    mayObserve: (observer, subject) =>
      observer !== subject && rings.isNear(place(observer), place(subject), OBSERVER_TOLERANCE),
  }
  return overlay
}

import { type NodeId, sha256 } from '../../protocol/index.ts'
import type { IndexedNode, NodeIndex } from '../state/node-index.ts'
import { type Placement, placementOf, RINGS } from '../state/placement.ts'
import { createRings, type Direction, type Rings, type Role } from './rings.ts'

/**
 * A node is accepted as a member's observer if it is at most this many positions before the member on a hash ring.
 * Nodes need this tolerance because their rings differ briefly after every change.
 */
const OBSERVER_TOLERANCE = 2 * RINGS
/** Up to this many live members, including this node, form a full mesh. */
const FULL_MESH_SIZE = 2 * RINGS + 1
/** How many members an intermittent node, which is not on the rings, connects to. */
const ATTACHMENTS = 3
const BOTH_WAYS: readonly Direction[] = [-1, 1]

/** Decides which members observe and connect to each other: hash rings over the live members, as seen by `self`. */
export interface Overlay {
  /** Sets whether a node is on the hash rings (`live`), would be if it had not failed (`lost`), or neither (`none`). */
  put(node: NodeId, role: Role): void
  has(node: NodeId): boolean
  isLost(node: NodeId): boolean
  /** The number of live members, including this node. */
  readonly size: number
  /** Increases whenever the result of `neighbours` or `lostNearby` may have changed. Use it to invalidate caches. */
  readonly version: number
  /** The next member on each hash ring. This node monitors these members for failure. */
  successors(): readonly NodeId[]
  /** The previous member on each ring: this node's observers. */
  predecessors(): readonly NodeId[]
  /** The members to keep links to: successors and predecessors, or all members in a small fleet. */
  neighbours(): readonly NodeId[]
  /**
   * Returns the three members that an intermittent node links to, since it has no place on the hash rings. They are
   * chosen by rendezvous hashing (Thaler and Ravishankar, 1998).
   */
  attachments(): readonly NodeId[]
  /**
   * Returns the lost members that this node keeps redialling: those that would be its neighbours if they came back. At
   * any fleet size, between one and `2 * RINGS` live members redial each lost member. An isolated node redials every
   * lost member.
   */
  lostNearby(): readonly NodeId[]
  /**
   * The members that monitor `subject`: its live predecessor on each hash ring. A ring is skipped if, between those
   * two, it has a failed member for which `isGone` is true.
   */
  observersOf(subject: NodeId, isGone?: (lost: IndexedNode) => boolean): readonly IndexedNode[]
  /**
   * Whether `observer` is close enough to `subject` on the hash rings that it could be one of the nodes that probe
   * `subject`. This also works if either node has since left the rings.
   */
  mayObserve(observer: NodeId, subject: NodeId): boolean
  /** Records whether each node is live on the hash rings, has failed, or does not belong on them. */
  readonly rings: Rings
}

/** Creates an overlay. If `like` is given, it starts as a copy of that overlay, which must share the node index. */
export function createOverlay(self: NodeId, nodeIndex: NodeIndex, like?: Overlay): Overlay {
  const rings = like?.rings.clone() ?? createRings(nodeIndex)
  const scores = new Map<NodeId, string>()
  const here = placementOf(self)
  let attaching = false
  /** For each ring, the positions of this node's predecessor and successor. */
  let arcs: readonly number[] | undefined

  const place = (node: NodeId): Placement => nodeIndex.lookup(node) ?? (node === self ? here : placementOf(node))
  const adjacent = (directions: readonly Direction[], passing?: (lost: IndexedNode) => void): readonly NodeId[] => {
    const from = place(self)
    const found: IndexedNode[] = []
    for (let ring = 0; ring < RINGS; ring++)
      for (const direction of directions) {
        const other = rings.nearest(from, ring, direction, passing)
        if (other !== undefined && !found.includes(other)) found.push(other)
      }
    return found.map(({ node }) => node)
  }
  const concerns = (node: NodeId): boolean => {
    if (attaching || overlay.size <= FULL_MESH_SIZE + 1) return true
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
      overlay.size <= FULL_MESH_SIZE ? [...rings.live()].filter(node => node !== self) : adjacent(BOTH_WAYS),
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
      const found: IndexedNode[] = []
      let isVacant = false
      const passing = (lost: IndexedNode): void => {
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

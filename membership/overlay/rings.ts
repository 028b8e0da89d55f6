import type { NodeId } from '../../protocol/index.ts'
import type { IndexedNode, NodeIndex } from '../state/node-index.ts'
import { grownTo } from '../state/node-index.ts'
import { type Placement, RINGS } from '../state/placement.ts'

/** A node's role on the hash rings. A `lost` node would be on the rings if it had not failed. */
export type Role = 'none' | 'live' | 'lost'
/** A direction around a ring: 1 is clockwise and -1 is anticlockwise. */
export type Direction = 1 | -1

/**
 * Stores each node's role on the hash rings. The order of the nodes is stored in the node index, which includes nodes
 * that are not live. Those are rare, so scanning for the next live node takes only a few steps.
 */
export interface Rings {
  roleOf(node: NodeId): Role
  put(node: NodeId, role: Role): void
  live(): IterableIterator<NodeId>
  /**
   * Returns the nearest live node other than the one at `place`, if any. Calls `passing` for each failed node on the
   * way.
   */
  nearest(
    place: Placement,
    ring: number,
    direction: Direction,
    passing?: (lost: IndexedNode) => void,
  ): IndexedNode | undefined
  /**
   * True if, on at least one ring, fewer than `limit` live nodes lie clockwise from `from` to `to`, which must differ.
   */
  isNear(from: Placement, to: Placement, limit: number): boolean
  /** Copies the rings. The copy tracks on its own which nodes are live or lost, but shares the node index. */
  clone(): Rings
}

const ROLES: readonly Role[] = ['none', 'live', 'lost']
const LIVE = 1
const LOST = 2

/** Creates the rings. `initial` holds the starting role of each node index row, as an index into ROLES. */
export function createRings(nodeIndex: NodeIndex, initial = new Uint8Array(0)): Rings {
  let roles = initial
  const roleAt = ({ row }: IndexedNode): number => (row < roles.length ? roles[row]! : 0)
  /** Counts the nodes, live or not, that lie clockwise between two different positions on a ring. */
  const nodesBetween = (from: Placement, to: Placement, ring: number): number => {
    const order = nodeIndex.rings[ring]!
    const start = nodeIndex.find(ring, from)
    const end = nodeIndex.find(ring, to)
    const wraps = start === end ? !precedes(from, to, ring) : end < start
    return end - start + (wraps ? order.length : 0) - (order[start]?.node === from.node ? 1 : 0)
  }

  return {
    roleOf(node) {
      const indexed = nodeIndex.lookup(node)
      return indexed === undefined ? 'none' : ROLES[roleAt(indexed)]!
    },
    put(node, role) {
      const indexed = nodeIndex.hold(node)
      // `nodeIndex.hold` added a reference to the node. Drop it if the node already had a role, because the rings keep
      // exactly one reference per node.
      if (roleAt(indexed) !== 0) nodeIndex.release(indexed)
      roles = grownTo(roles, indexed.row)
      roles[indexed.row] = ROLES.indexOf(role)
      if (role === 'none') nodeIndex.release(indexed)
    },
    *live() {
      for (const indexed of nodeIndex.nodes) if (indexed !== undefined && roleAt(indexed) === LIVE) yield indexed.node
    },
    nearest(place, ring, direction, passing) {
      const order = nodeIndex.rings[ring]!
      const { length } = order
      const start = nodeIndex.find(ring, place)
      const isIndexed = order[start]?.node === place.node
      let index = direction === 1 && !isIndexed ? start - 1 : start
      for (let left = isIndexed ? length - 1 : length; left > 0; left--) {
        index += direction
        if (index === length) index = 0
        else if (index < 0) index = length - 1
        const indexed = order[index]!
        const role = roleAt(indexed)
        if (role === LIVE) return indexed
        if (role === LOST) passing?.(indexed)
      }
      return undefined
    },
    isNear(from, to, limit) {
      // Fast path: if fewer than `limit` nodes of any role lie between `from` and `to`, there is no need to count the
      // live nodes.
      for (let ring = 0; ring < RINGS; ring++) if (nodesBetween(from, to, ring) < limit) return true
      return nodeIndex.rings.some((order, ring) => {
        const end = nodeIndex.find(ring, to)
        const count = nodesBetween(from, to, ring)
        let passed = 0
        for (let back = 1; back <= count && passed < limit; back++)
          if (roleAt(order.at(end - back)!) === LIVE) passed += 1
        return passed < limit
      })
    },
    clone: () => createRings(nodeIndex, roles.slice(0, nodeIndex.nodes.length)),
  }
}

const precedes = (a: Placement, b: Placement, ring: number): boolean =>
  a.at[ring]! < b.at[ring]! || (a.at[ring]! === b.at[ring]! && a.node < b.node)

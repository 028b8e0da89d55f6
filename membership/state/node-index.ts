import { type NodeId, sha256 } from '../../protocol/index.ts'
import { type BucketIndex, createBucketIndex, type Leaf, leafOf } from './digest-tree.ts'
import { type Placement, placementOf, RINGS } from './placement.ts'

/**
 * A node's entry in the index: its row in the per-node arrays, its positions on the hash rings, and its bucket in the
 * anti-entropy hash tree.
 */
export interface IndexedNode extends Placement, Leaf {
  readonly row: number
}

/**
 * Assigns each known node a small row number, so that per-node state can be stored in arrays. These use a tenth of the
 * memory of maps keyed by id. The index also caches values computed from a node's id. All state machines in a simulated
 * fleet share one index.
 */
export interface NodeIndex {
  lookup(node: NodeId): IndexedNode | undefined
  /** Returns the node's entry, creating it if needed. Entries are reference-counted, and freed rows are reused. */
  hold(node: NodeId): IndexedNode
  release(indexed: IndexedNode): void
  /** The indexed nodes by row number. A free row is undefined. */
  readonly nodes: readonly (IndexedNode | undefined)[]
  /** All indexed nodes on each ring, clockwise. */
  readonly rings: readonly (readonly IndexedNode[])[]
  readonly buckets: Pick<BucketIndex<IndexedNode>, 'in'>
  /** Returns the index in `rings[ring]` of the first node whose hash position is at or after `place`. */
  find(ring: number, place: Placement): number
  /**
   * Returns the result of `make`. A shared index memoizes it by (`from`, `by`), so that all simulated nodes get the
   * same object.
   */
  derived<T extends object>(from: object, by: object | number, make: () => T): T
}

/**
 * The size at which the `derived` cache is cleared. Clearing loses little, because most values are needed only while
 * one statement is being gossiped.
 */
const MAX_DERIVED = 400_000

/**
 * Creates a node index. Set `shared` if several state machines in one process use it, as in the simulator. Entries are
 * then never freed, and derived values are memoized.
 */
export function createNodeIndex({ shared = false } = {}): NodeIndex {
  const byNode = new Map<NodeId, IndexedNode>()
  const holders: number[] = []
  const free: number[] = []
  const nodes: (IndexedNode | undefined)[] = []
  const rings: IndexedNode[][] = Array.from({ length: RINGS }, () => [])
  const buckets = createBucketIndex<IndexedNode>()
  const made = new Map<object, Map<object | number, object>>()
  let madeCount = 0
  /**
   * Caches each node's array index on each ring. These are read often, and change only when a node is added or removed
   * earlier on the ring.
   */
  let found = new Int32Array(0)
  /** One-entry cache: handling a statement looks up its subject a dozen times in a row. */
  let last: IndexedNode | undefined

  const lookup = (node: NodeId): IndexedNode | undefined => {
    if (last === undefined || last.node !== node) last = byNode.get(node)
    return last
  }
  const find = (ring: number, place: Placement): number => {
    const order = rings[ring]!
    const { at, node } = place
    const indexed = 'row' in place ? (place as IndexedNode) : byNode.get(node)
    const before = indexed === undefined ? 0 : found[RINGS * indexed.row + ring]!
    if (indexed !== undefined && order[before] === indexed) return before
    const position = at[ring]!
    let low = 0
    let high = order.length
    while (low < high) {
      const middle = (low + high) >> 1
      const other = order[middle]!
      const theirs = other.at[ring]!
      // The id breaks ties between equal positions.
      if (theirs < position || (theirs === position && other.node < node)) low = middle + 1
      else high = middle
    }
    if (indexed !== undefined) found[RINGS * indexed.row + ring] = low
    return low
  }
  const insert = (node: NodeId): IndexedNode => {
    const { bucket, part } = leafOf(sha256(Buffer.from(node)))
    const indexed: IndexedNode = { node, at: placementOf(node).at, row: free.pop() ?? nodes.length, bucket, part }
    byNode.set(node, indexed)
    nodes[indexed.row] = indexed
    found = grownTo(found, RINGS * (indexed.row + 1) - 1)
    holders[indexed.row] = 0
    buckets.add(indexed, indexed)
    for (let ring = 0; ring < RINGS; ring++) rings[ring]!.splice(find(ring, indexed), 0, indexed)
    return indexed
  }

  return {
    nodes,
    rings,
    buckets,
    find,
    lookup,
    hold(node) {
      const indexed = lookup(node) ?? insert(node)
      holders[indexed.row]! += 1
      return indexed
    },
    release(indexed) {
      holders[indexed.row]! -= 1
      if (shared || holders[indexed.row]! > 0) return
      for (let ring = 0; ring < RINGS; ring++) rings[ring]!.splice(find(ring, indexed), 1)
      buckets.delete(indexed, indexed)
      byNode.delete(indexed.node)
      last = undefined
      nodes[indexed.row] = undefined
      free.push(indexed.row)
    },
    derived<T extends object>(from: object, by: object | number, make: () => T): T {
      if (!shared) return make()
      let all = made.get(from)
      if (all === undefined) {
        all = new Map()
        made.set(from, all)
      }
      let entry = all.get(by) as T | undefined
      if (entry === undefined) {
        entry = make()
        all.set(by, entry)
        madeCount += 1
        if (madeCount % MAX_DERIVED === 0) made.clear()
      }
      return entry
    },
  }
}

/** Returns the array, or a longer copy if it has no element at `row`. */
export function grownTo<T extends Uint8Array | Uint16Array | Int32Array | Float64Array>(array: T, row: number): T {
  if (row < array.length) return array
  const longer = new (array.constructor as new (length: number) => T)(Math.max(64, Math.ceil((row + 1) * 1.25)))
  longer.set(array as never)
  return longer
}

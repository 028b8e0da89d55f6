import type { Address, Millis, NodeId } from '../../protocol/index.ts'

/** Limit on remembered peers. The oldest are evicted first. */
const MAX_KNOWN = 20_000
/** Changes are saved together after this delay plus 1 ms per peer, so that a large fleet writes rarely. */
const SAVE_DELAY_MS = 1_000
/**
 * The delay before the first save. It is short because a new node needs the saved addresses to rejoin after a restart.
 */
const FIRST_SAVE_DELAY_MS = 50

export type Peers = readonly (readonly [NodeId, readonly Address[]])[]

/** Provides the addresses of all members that have not left, so that the address book does not need its own copies. */
export interface CurrentMembers {
  peers(): Peers
  /** The approximate number of peers. */
  count(): number
}

/**
 * The last known addresses of members, across restarts. Entries outlive failure and reaping, so that a member is still
 * redialled after a partition of any length. Only a graceful leave or a revocation removes one.
 */
export interface AddressBook {
  of(node: NodeId): readonly Address[]
  /** Whether the book holds addresses for a node that is missing from the member table. */
  has(node: NodeId): boolean
  nodes(): readonly NodeId[]
  /** Call when a node's record is stored in the member table. Returns true if `addresses` differs from `known`. */
  learn(now: Millis, node: NodeId, addresses: readonly Address[], known: readonly Address[]): boolean
  /**
   * Keeps the addresses of a node that is dropped from the member table. Returns the node evicted to make room, if any.
   */
  keep(node: NodeId, addresses: readonly Address[]): NodeId | undefined
  forget(now: Millis, node: NodeId): void
  /** Returns the whole book if it is due to be saved. */
  due(now: Millis): Peers | undefined
  nextAt(): number
}

/**
 * Creates the address book. `peers` are the saved peers that are missing from the member table. `written` is true if an
 * address book already exists on disk.
 */
export function createAddressBook(peers: Peers, written: boolean, present: CurrentMembers): AddressBook {
  /**
   * Addresses of peers that are not in the member list. Each was either saved by an earlier run and not heard from
   * since, or dropped from the list long after it failed.
   */
  const strays = new Map<NodeId, readonly Address[]>(peers.slice(-MAX_KNOWN))
  let writeAt = Number.POSITIVE_INFINITY
  let isWritten = written
  const all = (): Peers => {
    const members = present.peers()
    const others = new Map(strays)
    if (others.size > 0) for (const [node] of members) others.delete(node)
    return [...others, ...members.filter(([, addresses]) => addresses.length > 0)]
  }
  const changed = (now: Millis): void => {
    if (writeAt === Number.POSITIVE_INFINITY)
      writeAt = now + (isWritten ? SAVE_DELAY_MS + strays.size + present.count() : FIRST_SAVE_DELAY_MS)
  }
  return {
    of: node => strays.get(node) ?? [],
    has: node => strays.has(node),
    nodes: () => all().map(([node]) => node),
    learn(now, node, addresses, known) {
      if (addresses.length === 0) return false
      const moved = known.length !== addresses.length || known.some((address, index) => address !== addresses[index])
      strays.delete(node)
      if (moved) changed(now)
      return moved
    },
    keep(node, addresses) {
      strays.delete(node)
      strays.set(node, addresses)
      if (strays.size <= MAX_KNOWN) return undefined
      const [oldest] = strays.keys()
      strays.delete(oldest!)
      return oldest
    },
    forget(now, node) {
      strays.delete(node)
      changed(now)
    },
    due(now) {
      if (now < writeAt) return undefined
      writeAt = Number.POSITIVE_INFINITY
      isWritten = true
      return all().slice(-MAX_KNOWN)
    },
    nextAt: () => writeAt,
  }
}

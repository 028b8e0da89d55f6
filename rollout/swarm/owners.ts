import { type ChunkRef, type NodeId, sha256 } from '../../protocol/index.ts'

/**
 * Elects the downloader that fetches each chunk for its group. It uses rendezvous hashing (Thaler and Ravishankar,
 * 1998), so that all downloaders reach the same result.
 */
export interface Owners {
  /** Sets the other members of the group. */
  regroup(others: readonly NodeId[]): void
  isOther(index: number): boolean
  /** Whether this node ranks among the first `places` group members that lack the chunk. */
  isAmongFirst(index: number, places: number, lacks: (node: NodeId) => boolean): boolean
  /** Forgets which downloader was elected to fetch a chunk. Call it once the chunk has arrived. */
  forget(index: number): void
}

export function createOwners(self: NodeId, chunks: readonly ChunkRef[]): Owners {
  /** The owner of each chunk, cached until the set of downloaders changes. */
  const owners = new Map<number, NodeId>()
  // Chunk keys and node keys both come from SHA-256, so mixing four bytes of each is enough for a score.
  const keys = new Uint32Array(chunks.length)
  const keyOf = (id: NodeId): number => Number.parseInt(sha256(Buffer.from(id)).slice(0, 8), 16)
  const own = keyOf(self)
  const known = new Map<NodeId, number>([[self, own]])
  let group: readonly NodeId[] = [self]
  let groupKeys = Uint32Array.of(own)

  const scoreOf = (index: number, key: number): number => {
    keys[index] ||= Number.parseInt(chunks[index]!.digest.slice(0, 8), 16)
    const mixed = keys[index]! ^ key
    return (Math.imul(mixed, 0x9e3779b1) ^ (Math.imul(mixed, 0x85ebca6b) >>> 13)) >>> 0
  }
  const ownerOf = (index: number): NodeId => {
    let best = 0
    for (let at = 1; at < groupKeys.length; at++)
      if (scoreOf(index, groupKeys[at]!) > scoreOf(index, groupKeys[best]!)) best = at
    return group[best]!
  }

  return {
    regroup(others) {
      const all = [self, ...others]
      if (all.length === group.length && all.every((id, at) => id === group[at])) return
      group = all
      for (const id of all) if (!known.has(id)) known.set(id, keyOf(id))
      groupKeys = Uint32Array.from(all, id => known.get(id)!)
      owners.clear()
    },
    isOther(index) {
      if (group.length === 1) return false
      let owner = owners.get(index)
      if (owner === undefined) {
        owner = ownerOf(index)
        owners.set(index, owner)
      }
      return owner !== self
    },
    isAmongFirst(index, places, lacks) {
      const mine = scoreOf(index, own)
      let before = 0
      for (let at = 0; at < groupKeys.length && before < places; at++)
        if (scoreOf(index, groupKeys[at]!) > mine && lacks(group[at]!)) before += 1
      return before < places
    },
    forget: index => void owners.delete(index),
  }
}

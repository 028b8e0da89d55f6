import type { NodeId, Random } from '../../protocol/index.ts'

/** The maximum number of peers added to the hash rings in one step. Each costs two hashes and an insertion per ring. */
const BATCH = 64

/** Adds the peers saved by an earlier run to the hash rings, in batches so that no state machine step takes long. */
export interface Strays {
  placeBatch(): void
  /** Returns when the next batch is due: 0 (now) while peers remain, and Infinity afterwards. */
  nextAt(): number
}

export function createStrays(nodes: readonly NodeId[], random: Random, place: (node: NodeId) => void): Strays {
  const left = [...nodes]
  return {
    placeBatch() {
      if (left.length <= BATCH) return left.splice(0).forEach(place)
      // Pick peers at random, or after a fleet-wide restart every host would dial the same few peers first.
      for (let placed = 0; placed < BATCH; placed++) place(left.splice(random.int(left.length), 1)[0]!)
    },
    nextAt: () => (left.length > 0 ? 0 : Number.POSITIVE_INFINITY),
  }
}

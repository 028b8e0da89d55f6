import type { NodeId, Random } from '../../protocol/index.ts'

/** Placing a peer on the rings takes two hashes and an insertion into each ring. */
const BATCH = 64

/** The peers of an earlier run, which are put on the rings a batch at a time so that no step takes long. */
export interface Strays {
  placeBatch(): void
  /** 0 while some are left, and then Infinity. */
  nextAt(): number
}

export function createStrays(nodes: readonly NodeId[], random: Random, place: (node: NodeId) => void): Strays {
  const left = [...nodes]
  return {
    placeBatch() {
      if (left.length <= BATCH) return left.splice(0).forEach(place)
      // At random, or all hosts of a fleet that restarts would first dial the same few.
      for (let placed = 0; placed < BATCH; placed++) place(left.splice(random.int(left.length), 1)[0]!)
    },
    nextAt: () => (left.length > 0 ? 0 : Number.POSITIVE_INFINITY),
  }
}

import type { NodeId } from '../../protocol/index.ts'

/** Tracks which members may have changed, so that a cached member list can be updated instead of rebuilt. */
export interface MemberChanges {
  note(node: NodeId): void
  /** Returns and clears the changed members. The first call starts the tracking and returns undefined. */
  take(): readonly NodeId[] | undefined
}

const NONE: readonly NodeId[] = []

export function createMemberChanges(): MemberChanges {
  let changed: Set<NodeId> | undefined
  return {
    note: node => void changed?.add(node),
    take() {
      if (changed?.size === 0) return NONE
      const taken = changed && [...changed]
      changed = new Set()
      return taken
    },
  }
}

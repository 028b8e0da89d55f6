import type { NodeId } from '../../protocol/index.ts'

/** The members whose snapshot may have changed, so that a copy of the list need not be rebuilt. */
export interface MemberChanges {
  note(node: NodeId): void
  /** Returns and forgets what was noted. Nothing is noted before the first call, which returns undefined. */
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

import type { Millis, NodeId, Statement, Suspicion } from '../../protocol/index.ts'
import type { SuspicionCause } from '../state/suspicion-cause.ts'
import { counts, type MemberEntry } from '../state/table.ts'

/** One observer's suspicion of a member's current incarnation, plus the metadata that this node recorded on receipt. */
export interface HeldSuspicion {
  readonly statement: Statement<Suspicion>
  /** When the suspicion was received, or when it was signed if it arrived with the member's first record. */
  readonly at: Millis
  /** The cause as accepted on receipt. It is not re-evaluated later. */
  readonly cause: SuspicionCause
  /** When the observer first reported this cause, which may be later than `at`. */
  readonly causeAt: Millis
  /** The observer is assigned to the subject in this node's view of the rings. */
  readonly assigned: boolean
}

/**
 * All suspicions against one member, plus the values needed to compute the member's deadline. The set is immutable so
 * that simulated nodes can share it. Per-node copies would dominate the simulator's memory.
 */
export interface SuspicionSet {
  readonly by: ReadonlyMap<NodeId, HeldSuspicion>
  /** When the first suspicion from any observer was received. */
  readonly since: number
  /** At least one suspicion is from an unassigned observer. */
  readonly hasUnassigned: boolean
  /** The number of suspicions from assigned observers. The fields below cover only those suspicions. */
  readonly observers: number
  /** When an assigned observer first reported the subject. */
  readonly silentSince: number
  /** When an assigned observer first reported a refused connection. */
  readonly refusedAt: number
  /** When each assigned observer reported the host as unreachable or refusing connections, earliest first. */
  readonly unreachableAt: readonly number[]
}

export function suspicionSetOf(by: ReadonlyMap<NodeId, HeldSuspicion>): SuspicionSet {
  const all = [...by.values()]
  const assigned = all.filter(suspicion => suspicion.assigned)
  return {
    by,
    since: Math.min(...all.map(({ at }) => at)),
    hasUnassigned: assigned.length < all.length,
    observers: assigned.length,
    silentSince: Math.min(...assigned.map(({ at }) => at)),
    refusedAt: Math.min(...assigned.filter(({ cause }) => cause === 'refused').map(({ causeAt }) => causeAt)),
    unreachableAt: assigned
      .filter(({ cause }) => cause !== 'silence')
      .map(({ causeAt }) => causeAt)
      .sort((a, b) => a - b),
  }
}

export const NO_SUSPICIONS: SuspicionSet = suspicionSetOf(new Map())

/** How a suspicion set differs from the member's current table entry. */
export interface Review {
  /** The set without refuted and withdrawn suspicions. */
  readonly kept: SuspicionSet
  /** The suspicions that are not in the set yet, each paired with any earlier suspicion from the same observer. */
  readonly added: readonly {
    readonly observer: NodeId
    readonly statement: Statement<Suspicion>
    readonly earlier: HeldSuspicion | undefined
  }[]
}

export function review(held: SuspicionSet, { record, suspicions }: MemberEntry): Review {
  const statements = new Map([...suspicions].filter(([, statement]) => counts(record, statement)))
  const by = new Map(
    [...held.by].filter(([observer, { statement }]) => statements.has(observer) && counts(record, statement)),
  )
  return {
    kept: by.size === 0 ? NO_SUSPICIONS : by.size === held.by.size ? held : suspicionSetOf(by),
    added: [...statements]
      .map(([observer, statement]) => ({ observer, statement, earlier: by.get(observer) }))
      .filter(({ statement, earlier }) => earlier?.statement !== statement),
  }
}

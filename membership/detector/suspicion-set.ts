import type { Millis, NodeId, Statement, Suspicion } from '../../protocol/index.ts'
import type { SuspicionCause } from '../state/suspicion-cause.ts'
import { counts, type MemberEntry } from '../state/table.ts'

/** One observer's suspicion of a member's current incarnation, plus the metadata that this node recorded on receipt. */
export interface HeldSuspicion {
  readonly statement: Statement<Suspicion>
  /**
   * When the suspicion was received. If this node first learned of the member at the same time, the suspicion's signed
   * timestamp is used instead.
   */
  readonly at: Millis
  /**
   * The cause that the observer reported, or `silence` if this node considered the observer itself lost when the report
   * arrived. It is not re-evaluated later.
   */
  readonly cause: SuspicionCause
  /** When the observer first reported this cause, which may be later than `at`. */
  readonly causeAt: Millis
  /** Whether the reporting node is close enough to the suspect on this node's hash rings to be one of its monitors. */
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
  /** At least one suspicion is from a node that, in this node's view, is not assigned to monitor the member. */
  readonly hasUnassigned: boolean
  /**
   * The number of suspicions from nodes that are assigned to monitor this member. The fields below cover only those
   * suspicions.
   */
  readonly observers: number
  /** When one of the nodes assigned to monitor the member first reported it as suspect. */
  readonly silentSince: number
  /** When one of the nodes assigned to monitor the member first reported that it refused a connection. */
  readonly refusedAt: number
  /**
   * When each node assigned to monitor the member reported it as unreachable or refusing connections, earliest first.
   */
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

/** How the tracked suspicions against a member differ from those now stored in the member table. */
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

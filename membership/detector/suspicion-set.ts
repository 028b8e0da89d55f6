import type { Millis, NodeId, Statement, Suspicion } from '../../protocol/index.ts'
import { counts, type Entry } from '../state/table.ts'

/** One observer's suspicion of the version of a record that is known, as this node came to hold it. */
export interface Doubt {
  readonly word: Statement<Suspicion>
  /** When it was heard here; for a member that was first heard of with it, when its author says. */
  readonly at: Millis
  /** How it was taken, which stays so. */
  readonly evidence: Suspicion['evidence']
  /** When its author first said this much, which may be later than `at`. */
  readonly evidentAt: Millis
  /** The observer is assigned to the subject in our view. */
  readonly assigned: boolean
}

/**
 * All that is held against one member, with what its deadline hangs on. A value, so that the machines of a simulated fleet, which hear the
 * same within a few milliseconds, share it: in memory a doubt by everybody of everybody is what costs most.
 */
export interface Doubts {
  readonly by: ReadonlyMap<NodeId, Doubt>
  /** When the first was heard, whoever says it. */
  readonly since: number
  /** Somebody who is not assigned says it too. */
  readonly strangers: boolean
  /** What follows is of assigned observers alone: how many they are. */
  readonly observers: number
  /** When the first of them missed it. */
  readonly silentSince: number
  /** When the first of them was refused. */
  readonly refusedAt: number
  /** When each of them found its host unreachable, or was refused: the earliest first. */
  readonly unreachableAt: readonly number[]
}

export function doubtsOf(by: ReadonlyMap<NodeId, Doubt>): Doubts {
  const all = [...by.values()]
  const assigned = all.filter(doubt => doubt.assigned)
  return {
    by,
    since: Math.min(...all.map(({ at }) => at)),
    strangers: assigned.length < all.length,
    observers: assigned.length,
    silentSince: Math.min(...assigned.map(({ at }) => at)),
    refusedAt: Math.min(...assigned.filter(({ evidence }) => evidence === 'refused').map(({ evidentAt }) => evidentAt)),
    unreachableAt: assigned
      .filter(({ evidence }) => evidence !== 'silence')
      .map(({ evidentAt }) => evidentAt)
      .sort((a, b) => a - b),
  }
}

export const NO_DOUBTS: Doubts = doubtsOf(new Map())

/** How doubts differ from what the table holds now. */
export interface Review {
  /** Without those that were refuted or taken back. */
  readonly kept: Doubts
  /** Suspicions that count and have not been weighed, each with what its observer held before. */
  readonly unweighed: readonly {
    readonly observer: NodeId
    readonly word: Statement<Suspicion>
    readonly earlier: Doubt | undefined
  }[]
}

export function review(doubts: Doubts, { record, suspicions }: Entry): Review {
  const words = new Map([...suspicions].filter(([, word]) => counts(record, word)))
  const by = new Map([...doubts.by].filter(([observer, { word }]) => words.has(observer) && counts(record, word)))
  return {
    kept: by.size === 0 ? NO_DOUBTS : by.size === doubts.by.size ? doubts : doubtsOf(by),
    unweighed: [...words]
      .map(([observer, word]) => ({ observer, word, earlier: by.get(observer) }))
      .filter(({ word, earlier }) => earlier?.word !== word),
  }
}

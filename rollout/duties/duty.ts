import type { Millis, NodeId, Policy, Selector } from '../../protocol/index.ts'
import type { ProposerOutcome } from '../ledger/paxos/messages.ts'
import type { ActionOf, LedgerValue, PlanLookup } from '../ledger/state/value.ts'
import type { ListedMember, MemberList } from '../members.ts'
import type { HostLabels } from '../placement/match.ts'
import type { RequirementsLookup } from '../placement/requirements.ts'

/** One moment, as this host's clocks show it. */
export interface Clocks {
  /** Cannot be set, and stands still during a suspend. It times soaks, stalls and wake-ups. */
  readonly monotonic: number
  /** Follows the wall clock forward, also over a suspend. Only for comparing with the member list's timestamps. */
  readonly steady: Millis
  /** Only for what is written to the ledger or compared with it. */
  readonly wall: Millis
}

/** What this node knows of the fleet. */
export interface Fleet {
  readonly self: NodeId
  readonly members: MemberList
  readonly requirements: RequirementsLookup | undefined
  ownGroup(): string
  policy(): Policy | undefined
  labelsOf(member: ListedMember): HostLabels
  /** A selector that is not compiled matches no host. A `load` effect compiles it, but the cache may drop it again. */
  isCompiled(selector: Selector): boolean
}

export interface DutyView extends Fleet {
  readonly value: LedgerValue
  readonly plans: PlanLookup
  readonly now: Clocks
  /**
   * A clock for how long a host has been seen to be gone. It advances only by the waits that the duty asked for, so a
   * suspend, a blocked event loop or a slow proposal is not counted against a host.
   */
  readonly watchedMs: number
}

export type DutyAction = ActionOf<
  'soaked' | 'stall' | 'skip' | 'reclaim' | 'assign' | 'record-data' | 'lease' | 'finish' | 'stack-step'
>

export interface Due {
  readonly type: 'due'
  /** Identifies what is due from one look to the next, so that its turn and its retries can be timed. */
  readonly key: string
  readonly action: DutyAction
  /** Adds a random delay that grows with the roster, whose hosts may all be about to propose the same. */
  readonly rosterSize?: number
}

export type Finding = Due | { readonly type: 'later'; readonly inMs: number }

/** What must be in the caches behind `Fleet` before a duty looks. */
export interface Needs {
  readonly selectors: readonly Selector[]
  /** Whether the requirements of the ledger's releases are needed too. */
  readonly requirements: boolean
}

/** A duty's state, which lasts for as long as the duty applies. */
export interface Watch {
  /** Sees every ledger value, so it must not read every member. Returns whether to look at once. */
  observe?(view: DutyView): boolean
  look(view: DutyView): Finding[]
}

export interface Pacing {
  /** The time between looks, for a duty that depends on the member list. */
  readonly everyMs?: number
  /** Whether each live voter leaves what is due to the voters before it for a while. */
  readonly takesTurns: boolean
  readonly timeoutMs: number
  /** How long to wait before proposing the same again. */
  readonly retryMs: number
  /** How long to wait before proposing anything else. */
  readonly gapMs?: number
}

export type DutyEffect =
  /** `at` is on the monotonic clock, and replaces any earlier request. */
  | { readonly type: 'wakeAt'; readonly at: number }
  /** Always reply `loaded`, even after a failure. */
  | { readonly type: 'load'; readonly duty: string; readonly value: LedgerValue; readonly needs: Needs }
  /** Always reply `answered`, with `no-quorum` after an error or the timeout. */
  | { readonly type: 'propose'; readonly duty: string; readonly action: DutyAction; readonly timeoutMs: number }
  /** Tell the operator that the action has taken effect. */
  | { readonly type: 'report'; readonly action: DutyAction }
  /** Mark a failed member as left. */
  | { readonly type: 'dismiss'; readonly node: NodeId }

export interface Duty {
  readonly name: string
  readonly pacing: Pacing
  /** Whether this node has the duty. Asked for every ledger value. A duty that does not apply costs no wake-up. */
  applies(view: DutyView): boolean
  start(view: DutyView): Watch
  needs?(view: DutyView): Needs | undefined
  /** What follows from an answer. The default is to report a committed action. */
  answered?(action: DutyAction, outcome: ProposerOutcome, fleet: Fleet): DutyEffect[]
}

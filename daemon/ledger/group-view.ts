import { eraOf, FleetError, genesisVotersOf, type NodeId, type Recovery } from '../../protocol/index.ts'
import {
  genesis,
  isNewer,
  KnownEpoch,
  type LedgerValue,
  MAX_VERSION_JUMP,
  type Position,
  recovered,
} from '../../rollout/index.ts'
import type { Trust } from '../cluster/trust/index.ts'

/** The checks that a node makes before it becomes a voter through a ledger recovery. */
export interface RecoveryReview {
  /**
   * Whether the recovery was drafted after this daemon started. If so, this node cannot have voted in the recovered
   * ledger during an earlier run and then lost those votes.
   */
  readonly isNew: boolean
  /** Describes any conflict between the recovery and the ledger value stored on this voter. */
  findDefect(stored: LedgerValue | undefined): string | undefined
}

interface AcceptedRecovery {
  /** The first ledger value after the recovery. */
  readonly first: LedgerValue
  readonly review: RecoveryReview | undefined
}

/** Returns a group's initial voters. Throws `refused` if no policy names any. */
export function genesisVoters(trust: Trust, group: string): readonly NodeId[] {
  const voters = genesisVotersOf(trust.demand(), group)
  if (voters === undefined)
    throw new FleetError(
      'refused',
      `the policy does not list any voters for group ${group}; sign a policy that lists them`,
    )
  return voters
}

/**
 * Caches what this node knows of a group's ledger: the last value, the voters and the newest recovery. This class does
 * no I/O.
 */
export class GroupView {
  readonly group: string
  readonly #trust: Trust
  #value: LedgerValue | undefined
  #epoch: KnownEpoch | undefined
  #recovery: AcceptedRecovery | undefined

  constructor(group: string, trust: Trust) {
    this.group = group
    this.#trust = trust
  }

  /** The last known value, which may be stale. */
  get value(): LedgerValue | undefined {
    return this.#value
  }

  get recovery(): AcceptedRecovery | undefined {
    return this.#recovery
  }

  /** Whether this node has looked up the group's voters. False for a group that a peer has merely asked about. */
  get isUsed(): boolean {
    return this.#epoch !== undefined
  }

  /** Returns the ledger's initial value. Throws `refused` if no policy names voters for the group. */
  genesis(): LedgerValue {
    return genesis(this.group, genesisVoters(this.#trust, this.group))
  }

  /** Returns the newest known epoch. Throws `refused` if no policy names voters for the group. */
  epoch(): KnownEpoch {
    if (this.#epoch === undefined) {
      this.#epoch = new KnownEpoch(this.genesis())
      if (this.#recovery !== undefined) this.#epoch.advance(this.#recovery.first)
    }
    return this.#epoch
  }

  /** The voters that requests go to, and their epoch. Empty if no policy names voters for the group. */
  lastVoters(): Pick<LedgerValue, 'voters' | 'epoch'> {
    const authority = this.#trust.authority()
    const first = this.#epoch?.first ?? this.#recovery?.first
    return first ?? { epoch: 1, voters: (authority && genesisVotersOf(authority, this.group)) ?? [] }
  }

  /** Sends future requests to the voters that this value names, if its epoch is newer. */
  useVotersOf(value: LedgerValue, source?: 'unverified'): void {
    if (this.isKnownEra(value)) this.epoch().advance(value, source)
  }

  /** Returns the last known value, or the first value of a later epoch if one is known. */
  newest(only?: 'verified'): LedgerValue | undefined {
    const first = only === 'verified' ? this.#epoch?.verified : this.#epoch?.first
    return first !== undefined && first.epoch > 1 && this.isBehind(first) ? first : this.#value
  }

  isBehind(value: Position): boolean {
    return this.#value === undefined || isNewer(value, this.#value)
  }

  /**
   * Whether this node can use a ledger value. A value written after a ledger recovery is usable only once this node has
   * stored that recovery.
   */
  isKnownEra({ epoch }: Position): boolean {
    return eraOf(epoch) <= eraOf(this.#recovery?.first.epoch ?? 0)
  }

  /** Caches a committed ledger value if it is new. Returns whether the cache changed. */
  update(value: LedgerValue): boolean {
    const before = this.#value
    // Accept an older version if the cached one is implausibly far ahead, which means that a peer gossiped a false
    // value.
    const isCorrection = value.epoch === before?.epoch && before.version - value.version > MAX_VERSION_JUMP
    if (value.group !== this.group || !this.isKnownEra(value) || !(this.isBehind(value) || isCorrection)) return false
    this.#value = value
    return true
  }

  forgetValue(): void {
    this.#value = undefined
  }

  /**
   * Switches to the ledger that an operator's signed recovery creates. The caller must have stored the recovery first.
   * Returns false if this or a later recovery is already applied.
   */
  acceptRecovery(recovery: Recovery, review?: RecoveryReview): boolean {
    const first = recovered(recovery)
    if (first.epoch <= (this.#recovery?.first.epoch ?? 0)) return false
    this.#recovery = { first, review }
    this.#epoch?.advance(first)
    return true
  }
}

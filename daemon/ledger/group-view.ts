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

/** What a voter must know before it takes the seat that a recovery gives it. */
export interface RecoveryReview {
  /** It was drafted while this daemon ran, so state that was lost before cannot be of its era. */
  readonly isNew: boolean
  /** Why it is wrong, given the value on this voter's disk. */
  findDefect(stored: LedgerValue | undefined): string | undefined
}

interface AcceptedRecovery {
  /** The first value of its era. */
  readonly first: LedgerValue
  readonly review: RecoveryReview | undefined
}

/** Throws `refused` if no policy names voters for the group. */
export function genesisVoters(trust: Trust, group: string): readonly NodeId[] {
  const voters = genesisVotersOf(trust.demand(), group)
  if (voters === undefined)
    throw new FleetError('refused', `the policy names no voters for group ${group}; sign a policy that does`)
  return voters
}

/** What this node knows of one group's ledger: the last value, the voters and the newest recovery. It does no I/O. */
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

  /** False while this node has not needed the voters, as for a group that a peer has only asked about. */
  get isUsed(): boolean {
    return this.#epoch !== undefined
  }

  /** Throws `refused` if no policy names voters for the group. */
  genesis(): LedgerValue {
    return genesis(this.group, genesisVoters(this.#trust, this.group))
  }

  /** Throws like `genesis`. */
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

  /** The last known value, or the first of a later epoch. */
  newest(only?: 'verified'): LedgerValue | undefined {
    const first = only === 'verified' ? this.#epoch?.verified : this.#epoch?.first
    return first !== undefined && first.epoch > 1 && this.isBehind(first) ? first : this.#value
  }

  isBehind(value: Position): boolean {
    return this.#value === undefined || isNewer(value, this.#value)
  }

  /** Each recovery begins an era. A value of a later era is unusable until this node has stored that recovery. */
  isKnownEra({ epoch }: Position): boolean {
    return eraOf(epoch) <= eraOf(this.#recovery?.first.epoch ?? 0)
  }

  /** Keeps a committed value if it is new, and returns whether it was. */
  update(value: LedgerValue): boolean {
    const before = this.#value
    // A quorum's value replaces one that is implausibly far ahead, which came from a false notice.
    const isCorrection = value.epoch === before?.epoch && before.version - value.version > MAX_VERSION_JUMP
    if (value.group !== this.group || !this.isKnownEra(value) || !(this.isBehind(value) || isCorrection)) return false
    this.#value = value
    return true
  }

  forgetValue(): void {
    this.#value = undefined
  }

  /** Applies an operator's recovery, which must be stored already. False if it is not new. */
  acceptRecovery(recovery: Recovery, review?: RecoveryReview): boolean {
    const first = recovered(recovery)
    if (first.epoch <= (this.#recovery?.first.epoch ?? 0)) return false
    this.#recovery = { first, review }
    this.#epoch?.advance(first)
    return true
  }
}

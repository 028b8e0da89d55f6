import { eraOf } from '../../../protocol/index.ts'
import type { LedgerValue } from '../state/value.ts'

/** Tracks the newest ledger epoch that this node knows of, so that requests go to that epoch's voters. */
export class KnownEpoch {
  #first: LedgerValue
  #verified: LedgerValue
  #round = 0
  #era = new AbortController()

  constructor(genesis: LedgerValue) {
    this.#first = genesis
    this.#verified = genesis
  }

  /** The ledger value of the newest known epoch, possibly unverified. The voters that it lists are tried first. */
  get first(): LedgerValue {
    return this.#first
  }

  /** The initial ledger value of the newest epoch that a voter, a quorum or a signed document has confirmed. */
  get verified(): LedgerValue {
    return this.#verified
  }

  /** The highest ballot round seen in the epoch. */
  get round(): number {
    return this.#round
  }

  /** A signal that aborts when the ledger is recovered, to cancel requests to the replaced voters. */
  get eraSignal(): AbortSignal {
    return this.#era.signal
  }

  /**
   * Moves to the epoch of `value` if that epoch is newer. Pass 'unverified' if `value` might not have been committed.
   */
  advance(value: LedgerValue, source?: 'unverified'): void {
    if (value.successors !== null) return
    if (source === undefined && value.epoch > this.#verified.epoch) this.#verified = value
    if (value.epoch === this.#first.epoch && value === this.#verified) this.#first = value
    if (value.epoch <= this.#first.epoch) return
    const isRecovery = eraOf(value.epoch) > eraOf(this.#first.epoch)
    this.#first = value
    this.#round = 0
    if (!isRecovery) return
    const ended = this.#era
    this.#era = new AbortController()
    ended.abort()
  }

  recordRound(epoch: number, round: number): void {
    if (epoch === this.#first.epoch) this.#round = Math.max(this.#round, round)
  }
}

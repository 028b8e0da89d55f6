import {
  type Digest,
  type Millis,
  type NodeId,
  type Plan,
  type Random,
  type Statement,
  toFleetError,
} from '../../protocol/index.ts'
import type { GroupRules } from './apply.ts'
import type { KnownEpoch } from './known-epoch.ts'
import type { ProposerOutcome, VoterReply, VoterRequest } from './messages.ts'
import { createProposer, type ProposerEffect, type ProposerInput } from './proposer.ts'
import type { LedgerAction } from './value.ts'

export interface LedgerClient {
  /**
   * Proposes one action. A client runs its proposals one at a time, because concurrent ones would preempt each other.
   * `signal` also cancels the wait.
   */
  propose(action: LedgerAction, signal: AbortSignal): Promise<ProposerOutcome>
  /** A quorum read: returns a committed value at least as new as the start of the call. */
  read(signal: AbortSignal): Promise<ProposerOutcome>
}

export interface LedgerClientInit {
  readonly self: NodeId
  /** Where requests go. The client advances it when the ledger has moved. */
  readonly epoch: KnownEpoch
  readonly plan: (id: Digest) => Statement<Plan> | undefined
  readonly rules?: GroupRules | undefined
  /** One request to one voter. Rejects when it cannot be reached. */
  readonly send: (voter: NodeId, request: VoterRequest, signal: AbortSignal) => Promise<VoterReply>
  /** Whether this node may write to the epoch of these voters. */
  readonly mayWrite: (voters: readonly NodeId[]) => boolean
  readonly random: Random
  readonly now: () => Millis
}

/** Runs `createProposer` with real timers and promises. */
export function createLedgerClient(init: LedgerClientInit): LedgerClient {
  const { epoch } = init
  let queueTail: Promise<void> = Promise.resolve()

  const run = (action: LedgerAction | null, signal: AbortSignal): Promise<ProposerOutcome> =>
    new Promise(resolve => {
      const { first, verified, round, eraSignal: era } = epoch
      const proposer = createProposer({ ...init, first, isUnverified: first !== verified, round, action })
      const over = new AbortController()
      let timer: NodeJS.Timeout | undefined
      const end = (outcome: ProposerOutcome): void => {
        clearTimeout(timer)
        signal.removeEventListener('abort', cancelled)
        era.removeEventListener('abort', cancelled)
        over.abort()
        // Also after a timeout: the voters that it moved on to may be gone, and the next attempt must not start over.
        const reached = proposer.reached()
        epoch.advance(reached.first, reached.isUnverified ? 'unverified' : undefined)
        resolve(outcome)
      }
      const voterErrors = new Map<NodeId, string>()
      const withVoterErrors = (reason: string): string =>
        voterErrors.size === 0
          ? reason
          : `${reason} (${[...voterErrors].map(([voter, why]) => `${voter.slice(-8)}: ${why}`).join('; ')})`
      const cancelled = (): void =>
        end({ type: 'no-quorum', reason: withVoterErrors('timed out or cancelled before a quorum of voters answered') })
      const input = (next: ProposerInput): void => {
        if (!over.signal.aborted) for (const effect of proposer.step(init.now(), next)) perform(effect)
      }
      const perform = (effect: ProposerEffect): void => {
        switch (effect.type) {
          case 'ask':
            init.send(effect.voter, effect.request, over.signal).then(
              reply => input({ type: 'reply', from: effect.voter, serial: effect.serial, reply }),
              error => {
                // Only record the error. The round's timeout handles unreachable voters.
                voterErrors.set(effect.voter, toFleetError(error).message)
              },
            )
            return
          case 'wakeAt':
            clearTimeout(timer)
            timer = setTimeout(() => input({ type: 'wake' }), Math.max(0, effect.at - init.now()))
            return
          case 'done': {
            const { outcome } = effect
            end(outcome.type === 'no-quorum' ? { ...outcome, reason: withVoterErrors(outcome.reason) } : outcome)
            epoch.recordRound(effect.first.epoch, effect.round)
            return
          }
          default:
            effect satisfies never
        }
      }
      if (signal.aborted) return cancelled()
      signal.addEventListener('abort', cancelled, { once: true })
      era.addEventListener('abort', cancelled, { once: true })
      input({ type: 'begin' })
    })

  return {
    propose(action, signal) {
      const before = queueTail
      const mine = orAborted(before, signal).then(() => run(action, signal))
      // Wait for both, so that a cancelled proposal does not let the next overtake the running one. Drop the results so
      // that the chain does not retain them.
      queueTail = Promise.allSettled([before, mine]).then(() => undefined)
      return mine
    },
    read: signal => run(null, signal),
  }
}

/** Resolves when `before` does or on abort. Removes its listener, because the signal may be long-lived. */
const orAborted = (before: Promise<void>, signal: AbortSignal): Promise<void> =>
  new Promise(resolve => {
    const over = (): void => {
      signal.removeEventListener('abort', over)
      resolve()
    }
    if (signal.aborted) return resolve()
    signal.addEventListener('abort', over, { once: true })
    void before.then(over)
  })

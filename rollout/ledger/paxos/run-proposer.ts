import {
  type Digest,
  type Millis,
  type NodeId,
  type Plan,
  type Random,
  type Statement,
  toFleetError,
} from '../../../protocol/index.ts'
import type { GroupRules } from '../reducer/apply.ts'
import { outcomesOf } from '../reducer/decide.ts'
import type { KnownEpoch } from '../voters/known-epoch.ts'
import type { ProposerOutcome, VoterReply, VoterRequest } from './messages.ts'
import { createProposer, type ProposerEffect, type ProposerInit, type ProposerInput } from './proposer.ts'
import type { Prepared } from './proposer-phases.ts'

export const CANCELLED = 'the ledger request timed out or was cancelled before a quorum of voters answered'

/** The services that a node provides to its proposer. */
export interface ProposerHost {
  readonly self: NodeId
  /** The newest known epoch, whose voters get the requests. Updated when the proposer discovers a later epoch. */
  readonly epoch: KnownEpoch
  readonly plan: (id: Digest) => Statement<Plan> | undefined
  readonly rules?: GroupRules | undefined
  /**
   * Sends one request to a voter. The implementation must apply its own timeout, and reject if the voter is
   * unreachable.
   */
  readonly send: (voter: NodeId, request: VoterRequest, signal: AbortSignal) => Promise<VoterReply>
  /** Called once for each round of requests to the voters, such as prepare or accept. */
  readonly onRound?: (type: VoterRequest['type']) => void
  /** Whether this node may propose directly to these voters, instead of forwarding its action to one of them. */
  readonly mayWrite: (voters: readonly NodeId[]) => boolean
  readonly random: Random
  readonly now: () => Millis
}

interface Result {
  /** One outcome per action, or a single outcome for a read. */
  readonly outcomes: readonly ProposerOutcome[]
  readonly prepared?: Prepared | undefined
}

/** Runs `createProposer` with real timers and promises. */
export function runProposer(
  host: ProposerHost,
  task: Pick<ProposerInit, 'action' | 'prepared' | 'isWithdrawn'>,
  signal: AbortSignal,
): Promise<Result> {
  return new Promise(resolve => {
    const { epoch } = host
    const { first, verified, round, eraSignal: era } = epoch
    const proposer = createProposer({ ...host, ...task, first, isUnverified: first !== verified, round })
    // Let requests to slower voters continue after a majority has answered, so that those voters stay up to date.
    const requests = new AbortController()
    const voterErrors = new Map<NodeId, string>()
    let timer: NodeJS.Timeout | undefined
    let isOver = false
    let serial = 0
    const end = (result: Result): void => {
      isOver = true
      clearTimeout(timer)
      signal.removeEventListener('abort', cancel)
      era.removeEventListener('abort', cancel)
      // Save the epoch reached even after a timeout, so that the next attempt does not start over at an older epoch.
      const reached = proposer.reached()
      epoch.advance(reached.first, reached.isUnverified ? 'unverified' : undefined)
      resolve(result)
    }
    const fail = (reason: string): void => {
      const errors = [...voterErrors].map(([voter, why]) => `${voter.slice(-8)}: ${why}`).join('; ')
      end({ outcomes: outcomesOf(task.action, undefined, errors === '' ? reason : `${reason} (${errors})`) })
      requests.abort()
    }
    const cancel = (): void => fail(CANCELLED)
    const input = (next: ProposerInput): void => {
      if (!isOver) for (const effect of proposer.step(host.now(), next)) perform(effect)
    }
    const perform = (effect: ProposerEffect): void => {
      switch (effect.type) {
        case 'ask':
          if (effect.serial !== serial) host.onRound?.(effect.request.type)
          serial = effect.serial
          host.send(effect.voter, effect.request, requests.signal).then(
            reply => input({ type: 'reply', from: effect.voter, serial: effect.serial, reply }),
            // Only record the error. The round's timeout handles unreachable voters.
            error => voterErrors.set(effect.voter, toFleetError(error).message),
          )
          return
        case 'wakeAt':
          clearTimeout(timer)
          timer = setTimeout(() => input({ type: 'wake' }), Math.max(0, effect.at - host.now()))
          return
        case 'done':
          if (effect.outcome.type === 'no-quorum') fail(effect.outcome.reason)
          else end(effect)
          return epoch.recordRound(effect.first.epoch, effect.round)
        default:
          effect satisfies never
      }
    }
    if (signal.aborted) return cancel()
    signal.addEventListener('abort', cancel, { once: true })
    era.addEventListener('abort', cancel, { once: true })
    input({ type: 'begin' })
  })
}

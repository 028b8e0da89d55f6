import {
  type Digest,
  type Millis,
  millis,
  type NodeId,
  type Plan,
  type Random,
  type Statement,
} from '../../protocol/index.ts'
import { apply, successor } from './apply.ts'
import { type Ballot, compareBallots, type ProposerOutcome, type VoterReply, type VoterRequest } from './messages.ts'
import { isRefusal } from './refusal.ts'
import type { LedgerAction, LedgerValue } from './value.ts'

export interface ProposerInit {
  readonly self: NodeId
  /** The first value of the newest known epoch, which names its voters. Initially the genesis value. */
  readonly first: LedgerValue
  /** `first` is only what other members say: its voters are asked, but it is never installed. */
  readonly isUnverified?: boolean
  /** Whether this node may write to the epoch of these voters. If not, it gives up where it would have to. */
  readonly mayWrite?: (voters: readonly NodeId[]) => boolean
  /** The highest round seen so far in that epoch; 0 when none. A good guess saves a round trip. */
  readonly round: number
  /** null: a read. */
  readonly action: LedgerAction | null
  readonly plan: (id: Digest) => Statement<Plan> | undefined
  readonly random: Random
}

export type ProposerInput =
  | { readonly type: 'begin' }
  | { readonly type: 'wake' }
  | { readonly type: 'reply'; readonly from: NodeId; readonly serial: number; readonly reply: VoterReply }

export type ProposerEffect =
  /** Pass the reply back with the same serial. Replies with an older serial are ignored. */
  | { readonly type: 'ask'; readonly voter: NodeId; readonly serial: number; readonly request: VoterRequest }
  | { readonly type: 'wakeAt'; readonly at: Millis }
  /** `first` is the newest epoch that it reached. */
  | {
      readonly type: 'done'
      readonly outcome: ProposerOutcome
      readonly first: LedgerValue
      readonly isUnverified: boolean
      readonly round: number
    }

/** How long a round waits for a majority: several slow round trips, each with a slow disk write. */
const ROUND_TIMEOUT_MS = 2_000
/**
 * Exponential backoff with jitter, to separate duelling proposers. It starts at the voters' measured response time,
 * because the competing proposer needs that long to finish its round.
 */
const BACKOFF_MS = { first: 10, last: 1_000 }
const MAX_ROUNDS = 24
/** How often a read retries during concurrent writes before it settles the value with a write of its own. */
const READ_TRIES = 6

type Round =
  | { readonly at: 'waiting' }
  | {
      readonly at: 'read'
      readonly states: Map<NodeId, { ballot: Ballot; value: LedgerValue }>
      /** Voters that lack the epoch, and that this node cannot install. */
      readonly missing: Set<NodeId>
    }
  | {
      readonly at: 'prepare'
      readonly ballot: Ballot
      readonly promises: Map<NodeId, { accepted: Ballot; value: LedgerValue }>
    }
  | {
      readonly at: 'accept'
      readonly ballot: Ballot
      readonly request: Extract<VoterRequest, { type: 'accept' }>
      readonly then: ProposerOutcome
      readonly accepted: Set<NodeId>
      /** Voters that replied `illegal`. Retrying will not change their answer. */
      readonly against: Set<NodeId>
    }
  | { readonly at: 'install'; readonly first: LedgerValue; readonly installed: Set<NodeId> }
  | { readonly at: 'over' }

export interface Proposer {
  step(now: Millis, input: ProposerInput): ProposerEffect[]
  /** The newest epoch that it has reached, for a caller that gives up before `done`. */
  reached(): { readonly first: LedgerValue; readonly isUnverified: boolean }
}

/**
 * The CASPaxos proposer (arXiv 1802.07000 §2.2) for one proposal or read: prepare, apply the action to the value with
 * the highest ballot, then accept.
 *
 * It first reads without a ballot. If a majority reports the same accepted ballot, that value is committed and no newer
 * one was when the read began, since any two majorities share a voter. That is enough for a read or a refusal. A read
 * that keeps meeting concurrent writes falls back to rewriting the newest value.
 *
 * A closed value (one that names successors) is rewritten and installed at a majority of the successors, and the
 * proposal continues in their epoch. `committed` always means accepted by a majority of the value's epoch.
 */
export function createProposer(init: ProposerInit): Proposer {
  const { self, action, random, mayWrite = () => true } = init
  let first = init.first
  let isUnverified = init.isUnverified === true
  /** The epoch after a closed one, while its voters do not answer. They may be gone, and the ledger further on. */
  let unopened: LedgerValue | undefined
  let highest = init.round
  let round: Round = { at: 'waiting' }
  let rounds = 0
  let reads = 0
  let serial = 0
  let deadline: Millis | null = null
  let roundStartedAt = 0
  let backoffBaseMs = BACKOFF_MS.first
  let lastError = 'no voter has answered'
  let effects: ProposerEffect[] = []

  const { group } = init.first
  const majority = (value: LedgerValue): number => (value.voters.length >> 1) + 1
  const ask = (voter: NodeId, request: VoterRequest): void => void effects.push({ type: 'ask', voter, serial, request })
  const askAll = (voters: readonly NodeId[], request: VoterRequest): void => {
    for (const voter of voters) ask(voter, request)
  }

  const begin = (now: Millis): void => {
    if (rounds >= MAX_ROUNDS) return finish({ type: 'no-quorum', reason: lastError })
    rounds += 1
    serial += 1
    deadline = millis(now + ROUND_TIMEOUT_MS)
    roundStartedAt = now
    if (reads < (action === null ? READ_TRIES : 1)) {
      reads += 1
      round = { at: 'read', states: new Map(), missing: new Set() }
      return askAll(first.voters, { type: 'read', group, epoch: first.epoch })
    }
    if (!mayWrite(first.voters)) return giveUp()
    const ballot: Ballot = { round: highest + 1, node: self }
    highest += 1
    round = { at: 'prepare', ballot, promises: new Map() }
    askAll(first.voters, { type: 'prepare', group, epoch: first.epoch, ballot })
  }

  const retry = (now: Millis, soon = false): void => {
    round = { at: 'waiting' }
    serial += 1
    const wait = soon ? 0 : Math.min(BACKOFF_MS.last, backoffBaseMs * 2 ** Math.min(rounds, 8))
    deadline = millis(now + (wait === 0 ? 0 : backoffBaseMs + random.int(wait)))
    if (soon) begin(now)
  }

  const finish = (outcome: ProposerOutcome): void => {
    round = { at: 'over' }
    deadline = null
    // Any committed value of the epoch will do to install a voter that was missed.
    const proof = outcome.type !== 'no-quorum' && outcome.value.epoch === first.epoch ? outcome.value : undefined
    if (isUnverified && proof?.successors === null) {
      first = proof
      isUnverified = false
    }
    effects.push({ type: 'done', outcome, first, isUnverified, round: highest })
  }
  const giveUp = (): void => finish({ type: 'no-quorum', reason: lastError })

  /** A majority has promised: apply the action to the value with the highest accepted ballot. */
  const onPromised = (
    now: Millis,
    ballot: Ballot,
    promises: ReadonlyMap<NodeId, { accepted: Ballot; value: LedgerValue }>,
  ): void => {
    let newest: { accepted: Ballot; value: LedgerValue } | undefined
    for (const promise of promises.values())
      if (newest === undefined || compareBallots(promise.accepted, newest.accepted) > 0) newest = promise
    const { value } = newest!
    // For a closed epoch, a read or a refusal, rewrite the value unchanged, so that the outcome rests on a committed
    // one.
    if (value.successors !== null || action === null)
      return sendAccept(now, ballot, value, null, { type: 'committed', value })
    const plan = action.type === 'start' ? action.plan : value.plan === null ? undefined : init.plan(value.plan)
    if (value.plan !== null && plan === undefined && action.type !== 'start') {
      lastError = `plan ${value.generation} has not reached this node yet`
      return retry(now)
    }
    const result = apply(value, action, plan?.body)
    if (isRefusal(result)) return sendAccept(now, ballot, value, null, { type: 'refused', refusal: result, value })
    sendAccept(now, ballot, result, { from: value, action }, { type: 'committed', value: result })
  }

  const sendAccept = (
    now: Millis,
    ballot: Ballot,
    value: LedgerValue,
    change: Extract<VoterRequest, { type: 'accept' }>['change'],
    then: ProposerOutcome,
  ): void => {
    serial += 1
    deadline = millis(now + ROUND_TIMEOUT_MS)
    const request: Extract<VoterRequest, { type: 'accept' }> = {
      type: 'accept',
      group,
      epoch: first.epoch,
      ballot,
      value,
      change,
      plan: null,
    }
    round = { at: 'accept', ballot, request, then, accepted: new Set(), against: new Set() }
    askAll(first.voters, request)
  }

  const committed = (now: Millis, then: ProposerOutcome): void => {
    const value = then.type === 'no-quorum' ? undefined : then.value
    if (value === undefined || value.successors === null) return finish(then)
    // The epoch is closed. Open the next one before reporting an outcome.
    const next = successor(value)
    if (!mayWrite(value.voters) && !mayWrite(next.voters)) return moveTo(now, next)
    serial += 1
    deadline = millis(now + ROUND_TIMEOUT_MS)
    round = { at: 'install', first: next, installed: new Set() }
    askAll(next.voters, { type: 'install', group, first: next })
  }

  const moveTo = (now: Millis, next: LedgerValue): void => {
    if (next.group !== group || next.epoch <= first.epoch) return
    first = next
    isUnverified = false
    highest = 0
    reads = 0
    retry(now, true)
  }

  /** Records how long a majority took to answer, as the base of the backoff. */
  const recordLatency = (now: Millis): void => {
    backoffBaseMs = Math.min(BACKOFF_MS.last / 2, Math.max(BACKOFF_MS.first, now - roundStartedAt))
  }

  const onReply = (now: Millis, from: NodeId, reply: VoterReply): void => {
    if (reply.type === 'moved') {
      lastError = `the ledger has moved to epoch ${reply.first.epoch}`
      return moveTo(now, reply.first)
    }
    if (reply.type === 'not-installed') {
      lastError = 'a voter has not joined the current epoch yet'
      if (round.at === 'install') return
      // The proposer that opened the epoch did not reach this voter, so install it now. The voter verifies that.
      if (!isUnverified) return ask(from, { type: 'install', group, first })
      if (round.at !== 'read') return
      round.missing.add(from)
      if (first.voters.length - round.missing.size < majority(first)) giveUp()
      return
    }
    if (reply.type === 'illegal') {
      lastError = reply.reason
      if (round.at !== 'accept') return
      round.against.add(from)
      if (first.voters.length - round.against.size < majority(first)) finish({ type: 'no-quorum', reason: lastError })
      return
    }
    switch (round.at) {
      case 'read': {
        if (reply.type === 'installed') return ask(from, { type: 'read', group, epoch: first.epoch })
        if (reply.type !== 'state') return
        round.states.set(from, reply)
        return checkReadQuorum(now, [...round.states.values()])
      }
      case 'prepare':
        if (reply.type === 'rejected') return onPreempted(now, reply.promised)
        if (reply.type === 'installed')
          return ask(from, { type: 'prepare', group, epoch: first.epoch, ballot: round.ballot })
        if (reply.type !== 'promised') return
        round.promises.set(from, reply)
        if (round.promises.size < majority(first)) return
        recordLatency(now)
        onPromised(now, round.ballot, round.promises)
        return
      case 'accept': {
        if (reply.type === 'rejected') return onPreempted(now, reply.promised)
        if (reply.type === 'need-plan') {
          const id = round.request.value.plan
          const plan = id === null ? undefined : init.plan(id)
          if (plan !== undefined && round.request.plan === null) ask(from, { ...round.request, plan })
          return
        }
        if (reply.type === 'installed') return ask(from, round.request)
        if (reply.type !== 'accepted') return
        round.accepted.add(from)
        if (round.accepted.size >= majority(first)) committed(now, round.then)
        return
      }
      case 'install': {
        if (reply.type !== 'installed') return
        round.installed.add(from)
        if (round.installed.size < majority(round.first)) return
        const closing =
          action?.type === 'reconfigure' &&
          round.first.voters.every(voter => action.voters.includes(voter)) &&
          round.first.voters.length === action.voters.length
        const opened = round.first
        first = opened
        isUnverified = false
        reads = 0
        highest = 0
        if (closing) return finish({ type: 'committed', value: opened })
        return retry(now, true)
      }
      case 'waiting':
      case 'over':
        return
      default:
        return round satisfies never
    }
  }

  /** Checks whether a majority of all voters reports the same accepted ballot. */
  const checkReadQuorum = (now: Millis, states: readonly { ballot: Ballot; value: LedgerValue }[]): void => {
    if (states.length < majority(first)) return
    recordLatency(now)
    for (const { ballot, value } of states) {
      highest = Math.max(highest, ballot.round)
      if (states.filter(state => compareBallots(state.ballot, ballot) === 0).length < majority(first)) continue
      if (action === null || value.successors !== null) return committed(now, { type: 'committed', value })
      // Refuse without a write, so that hopeless requests do not preempt other proposers.
      const plan = action.type === 'start' ? action.plan : value.plan === null ? undefined : init.plan(value.plan)
      if (value.plan === null || plan !== undefined) {
        const result = apply(value, action, plan?.body)
        if (isRefusal(result)) return finish({ type: 'refused', refusal: result, value })
      }
      return retry(now, true)
    }
    // A write is in progress. Once every voter has answered, retry without waiting for the timeout.
    if (states.length === first.voters.length) retry(now, action !== null)
  }

  const onPreempted = (now: Millis, promised: Ballot): void => {
    if (promised.round > highest) highest = promised.round
    lastError = 'repeatedly preempted by competing proposals'
    retry(now)
  }

  return {
    reached: () =>
      unopened !== undefined && unopened.epoch > first.epoch
        ? { first: unopened, isUnverified: false }
        : { first, isUnverified },
    step(now, input) {
      effects = []
      switch (input.type) {
        case 'begin':
          begin(now)
          break
        case 'wake':
          if (round.at === 'over' || deadline === null || now < deadline) break
          if (round.at === 'waiting') begin(now)
          else {
            if (round.at === 'install') unopened = round.first
            // The majority that answers disagrees, and the rest is silent. Reading again would not settle that.
            if (round.at === 'read' && round.states.size >= majority(first)) reads = READ_TRIES
            lastError =
              round.at === 'install'
                ? 'no quorum: too few of the new voters answered'
                : `no quorum: too few of the ${first.voters.length} voters answered`
            retry(now)
          }
          break
        case 'reply':
          if (input.serial === serial) onReply(now, input.from, input.reply)
          break
        default:
          input satisfies never
      }
      if (deadline !== null) effects.push({ type: 'wakeAt', at: deadline })
      return effects
    },
  }
}

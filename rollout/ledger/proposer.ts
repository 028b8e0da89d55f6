import type { Digest, Millis, NodeId, Plan, Random, Statement } from '../../protocol/index.ts'
import { apply, type GroupRules, plansNeeded, successor, withRules } from './apply.ts'
import { withoutDenial } from './legacy/avoid-denial.ts'
import type { Ballot, ProposerOutcome, VoterReply, VoterRequest } from './messages.ts'
import {
  acceptPhase,
  type Decision,
  installPhase,
  type Phase,
  type PhaseResult,
  preparePhase,
  readPhase,
} from './proposer-phases.ts'
import { ProposerTimer } from './proposer-timer.ts'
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
  readonly rules?: GroupRules | undefined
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

/** How often a read retries during concurrent writes before it settles the value with a write of its own. */
const READ_TRIES = 6

/** What the proposer has done in one epoch. */
interface Epoch {
  first: LedgerValue
  isUnverified: boolean
  /** The highest round seen. */
  round: number
  reads: number
}

interface State {
  readonly init: ProposerInit
  readonly timer: ProposerTimer
  epoch: Epoch
  /** The epoch after a closed one, while its voters do not answer. They may be gone, and the ledger further on. */
  unopened?: LedgerValue
  /** Undefined during a backoff, and once it is done. */
  phase: Phase | undefined
  /** A majority has answered the current phase, which is a read. */
  hasReadMajority: boolean
  /** The value that is being written only prepares for the action. */
  isPreparing: boolean
  serial: number
  lastError: string
}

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
  const state: State = {
    init,
    timer: new ProposerTimer(),
    epoch: { first: init.first, isUnverified: init.isUnverified === true, round: init.round, reads: 0 },
    phase: undefined,
    hasReadMajority: false,
    isPreparing: false,
    serial: 0,
    lastError: 'no voter has answered',
  }
  return {
    reached() {
      const { unopened } = state
      const { first, isUnverified } = state.epoch
      return unopened !== undefined && unopened.epoch > first.epoch
        ? { first: unopened, isUnverified: false }
        : { first, isUnverified }
    },
    step(now, input) {
      const effects = onInput(state, now, input)
      const { deadline } = state.timer
      return deadline === null ? effects : [...effects, { type: 'wakeAt', at: deadline }]
    },
  }
}

function onInput(state: State, now: Millis, input: ProposerInput): ProposerEffect[] {
  switch (input.type) {
    case 'begin':
      return startRound(state, now)
    case 'wake':
      if (state.timer.deadline === null || now < state.timer.deadline) return []
      return state.phase === undefined ? startRound(state, now) : onTimeout(state, now, state.phase)
    case 'reply':
      return input.serial === state.serial ? onReply(state, now, input.from, input.reply) : []
    default:
      return input satisfies never
  }
}

function onTimeout(state: State, now: Millis, { request, voters }: Phase): ProposerEffect[] {
  if (request.type === 'install') state.unopened = request.first
  // The majority that answers disagrees, and the rest is silent. Reading again would not settle that.
  if (state.hasReadMajority) state.epoch.reads = READ_TRIES
  state.lastError = `no quorum: too few of the ${request.type === 'install' ? 'new' : voters.length} voters answered`
  return backOff(state, now)
}

function onReply(state: State, now: Millis, from: NodeId, reply: VoterReply): ProposerEffect[] {
  const { phase, serial } = state
  const { first, isUnverified } = state.epoch
  const ask = (request: VoterRequest): ProposerEffect[] => [{ type: 'ask', voter: from, serial, request }]
  if (reply.type === 'moved') {
    state.lastError = `the ledger has moved to epoch ${reply.first.epoch}`
    return moveTo(state, now, reply.first)
  }
  if (reply.type === 'not-installed') {
    state.lastError = 'a voter has not joined the current epoch yet'
    // The proposer that opened the epoch did not reach this voter, so install it now. The voter verifies that.
    if (!isUnverified && phase?.request.type !== 'install') return ask({ type: 'install', group: first.group, first })
  }
  if (reply.type === 'illegal') state.lastError = reply.reason
  const result = phase?.onReply(from, reply)
  if (result === undefined) return []
  return result.type === 'resend' ? ask(result.request) : onResult(state, now, result)
}

function onResult(state: State, now: Millis, result: Exclude<PhaseResult, { type: 'resend' }>): ProposerEffect[] {
  if ('round' in result) state.epoch.round = Math.max(state.epoch.round, result.round)
  switch (result.type) {
    case 'agreed':
    case 'disagreed':
      state.timer.recordLatency(now)
      state.hasReadMajority = true
      if (result.type === 'agreed') return onRead(state, now, result.value)
      // A write is in progress. Once every voter has answered, retry without waiting for the timeout.
      if (!result.allAnswered) return []
      return state.init.action === null ? backOff(state, now) : restart(state, now)
    case 'promised':
      state.timer.recordLatency(now)
      return onPromised(state, now, result.ballot, result.value)
    case 'accepted':
      return state.isPreparing ? restart(state, now) : onCommitted(state, now, result.decision)
    case 'installed':
      return onInstalled(state, now, result.first)
    case 'preempted':
      state.lastError = 'repeatedly preempted by competing proposals'
      return backOff(state, now)
    case 'failed':
      return giveUp(state)
    default:
      return result satisfies never
  }
}

function onRead(state: State, now: Millis, value: LedgerValue): ProposerEffect[] {
  const { action } = state.init
  if (action === null || value.successors !== null) return onCommitted(state, now, { type: 'committed', value })
  const decision = decide(state.init, value, action)
  // Refuse without a write, so that hopeless requests do not preempt other proposers.
  return decision?.type === 'refused' ? finish(state, decision) : restart(state, now)
}

function onPromised(state: State, now: Millis, ballot: Ballot, value: LedgerValue): ProposerEffect[] {
  const { init, epoch } = state
  const wanted = value.successors === null ? init.action : null
  const action = wanted !== null && value.voters.includes(init.self) ? withoutDenial(value, wanted, init.plan) : wanted
  state.isPreparing = action?.type !== wanted?.type
  const decision: Decision | undefined = action === null ? { type: 'committed', value } : decide(init, value, action)
  if (decision === undefined) {
    state.lastError = 'a plan has not reached this node yet'
    return backOff(state, now)
  }
  // A closed epoch, a read or a refusal rewrites the value unchanged, so that the outcome rests on a committed one.
  const change =
    action === null || decision.type === 'refused'
      ? null
      : { from: value, action: withRules(value, action, init.rules, init.plan) }
  return startPhase(state, now, acceptPhase(epoch.first, { ballot, change, decision }, init.plan))
}

function onCommitted(state: State, now: Millis, decision: Decision): ProposerEffect[] {
  const { value } = decision
  if (value.successors === null) return finish(state, decision)
  // The epoch is closed. Open the next one before reporting an outcome.
  const next = successor(value)
  if (!mayWrite(state.init, value) && !mayWrite(state.init, next)) return moveTo(state, now, next)
  return startPhase(state, now, installPhase(next))
}

function onInstalled(state: State, now: Millis, first: LedgerValue): ProposerEffect[] {
  const { action } = state.init
  state.epoch = newEpoch(first)
  const wasRequested =
    action?.type === 'reconfigure' &&
    first.voters.length === action.voters.length &&
    first.voters.every(voter => action.voters.includes(voter))
  return wasRequested ? finish(state, { type: 'committed', value: first }) : restart(state, now)
}

function moveTo(state: State, now: Millis, first: LedgerValue): ProposerEffect[] {
  if (first.group !== state.init.first.group || first.epoch <= state.epoch.first.epoch) return []
  state.epoch = newEpoch(first)
  return restart(state, now)
}

function restart(state: State, now: Millis): ProposerEffect[] {
  setPhase(state, undefined)
  return startRound(state, now)
}

function backOff(state: State, now: Millis): ProposerEffect[] {
  setPhase(state, undefined)
  state.timer.backOff(now, state.init.random)
  return []
}

function startRound(state: State, now: Millis): ProposerEffect[] {
  const { init, epoch, timer } = state
  if (!timer.startRound(now)) return giveUp(state)
  if (epoch.reads < (init.action === null ? READ_TRIES : 1)) {
    epoch.reads += 1
    return startPhase(state, now, readPhase(epoch.first))
  }
  if (!mayWrite(init, epoch.first)) return giveUp(state)
  epoch.round += 1
  return startPhase(state, now, preparePhase(epoch.first, { round: epoch.round, node: init.self }))
}

function startPhase(state: State, now: Millis, phase: Phase): ProposerEffect[] {
  setPhase(state, phase)
  state.timer.startPhase(now)
  return phase.voters.map(voter => ({ type: 'ask', voter, serial: state.serial, request: phase.request }))
}

/** Replies to the previous phase are ignored from now on. */
function setPhase(state: State, phase: Phase | undefined): void {
  state.phase = phase
  state.hasReadMajority = false
  state.serial += 1
}

const giveUp = (state: State): ProposerEffect[] => finish(state, { type: 'no-quorum', reason: state.lastError })

function finish(state: State, outcome: ProposerOutcome): ProposerEffect[] {
  const { epoch } = state
  state.phase = undefined
  state.timer.stop()
  // Any committed value of the epoch will do to install a voter that was missed.
  const proof = outcome.type !== 'no-quorum' && outcome.value.epoch === epoch.first.epoch ? outcome.value : undefined
  if (epoch.isUnverified && proof?.successors === null) {
    epoch.first = proof
    epoch.isUnverified = false
  }
  return [{ type: 'done', outcome, first: epoch.first, isUnverified: epoch.isUnverified, round: epoch.round }]
}

/** Runs the reducer. Undefined if this node lacks a plan that it needs. */
function decide(init: ProposerInit, value: LedgerValue, action: LedgerAction): Decision | undefined {
  if (plansNeeded(value, action).some(id => init.plan(id) === undefined)) return undefined
  const result = apply(value, withRules(value, action, init.rules, init.plan), init.plan)
  return isRefusal(result) ? { type: 'refused', refusal: result, value } : { type: 'committed', value: result }
}

const newEpoch = (first: LedgerValue): Epoch => ({ first, isUnverified: false, round: 0, reads: 0 })
const mayWrite = (init: ProposerInit, { voters }: LedgerValue): boolean => init.mayWrite?.(voters) ?? true

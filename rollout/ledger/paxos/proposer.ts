import type { Digest, Millis, NodeId, Plan, Random, Statement } from '../../../protocol/index.ts'
import { capabilitiesOfLedger } from '../formats.ts'
import { firstStep, type GroupRules, successor } from '../reducer/apply.ts'
import { type Decision, type DecisionContext, decide, outcomesOf, unchanged } from '../reducer/decide.ts'
import type { LedgerValue } from '../state/value.ts'
import { type Change, isThrifty } from './batch.ts'
import type { Ballot, ProposerOutcome, VoterReply, VoterRequest } from './messages.ts'
import {
  acceptPhase,
  installPhase,
  type Phase,
  type PhaseResult,
  type Prepared,
  preparePhase,
  readPhase,
} from './proposer-phases.ts'
import { ProposerTimer } from './proposer-timer.ts'

export interface ProposerInit {
  readonly self: NodeId
  /** The first value of the newest known epoch, which names its voters. Initially the genesis value. */
  readonly first: LedgerValue
  /**
   * Whether `first` comes from an unverified report. If so, the proposer queries the voters that `first` lists, but
   * never installs that value on a voter.
   */
  readonly isUnverified?: boolean
  /**
   * Whether this node may write in an epoch with these voters. If not, the proposer can read, but fails if a write is
   * needed.
   */
  readonly mayWrite?: (voters: readonly NodeId[]) => boolean
  /**
   * The highest ballot round seen in the epoch of `first`, or 0. Only a hint: a stale value costs an extra round trip.
   */
  readonly round: number
  /** The change to propose, or null for a read. */
  readonly action: Change | null
  /**
   * A ballot that a majority promised during this node's last write, so that this write can skip the prepare phase.
   * Never pass the same ballot to two proposers.
   */
  readonly prepared?: Prepared | undefined
  readonly plan: (id: Digest) => Statement<Plan> | undefined
  readonly rules?: GroupRules | undefined
  readonly isWithdrawn?: DecisionContext['isWithdrawn']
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
  /** The proposal has ended. `first` is the first value of the newest epoch reached. Each action has one outcome. */
  | {
      readonly type: 'done'
      readonly outcome: ProposerOutcome
      readonly outcomes: readonly ProposerOutcome[]
      readonly prepared: Prepared | undefined
      readonly first: LedgerValue
      readonly isUnverified: boolean
      readonly round: number
    }

/**
 * How many times a read is tried while concurrent writes interfere, before falling back to rewriting the newest value.
 */
const READ_TRIES = 6

/** The proposer's state within one epoch. */
interface Epoch {
  first: LedgerValue
  isUnverified: boolean
  /** The highest round seen. */
  round: number
  reads: number
  /**
   * A ballot that a majority has already promised, so the prepare phase can be skipped. Cleared as soon as a value is
   * sent with it.
   */
  prepared?: Prepared | undefined
}

interface State {
  readonly init: ProposerInit
  readonly timer: ProposerTimer
  epoch: Epoch
  /**
   * The first ledger value of the next epoch, if sending it to those voters timed out. The timeout may mean that they
   * have already been replaced in a later epoch.
   */
  unopened?: LedgerValue
  /** The current phase. Undefined during a backoff, and after the proposer has finished. */
  phase: Phase | undefined
  /** The voters that get the current phase's request only if the others are late. */
  unasked: readonly NodeId[]
  /** Whether the current phase is a read that a majority has answered. */
  hasReadMajority: boolean
  /**
   * True while writing an `abort` or `undo` that `withoutDenial` inserted to keep the image off the deny list. The
   * requested action is written next.
   */
  isPreparing: boolean
  serial: number
  lastError: string
}

export interface Proposer {
  step(now: Millis, input: ProposerInput): ProposerEffect[]
  /**
   * Returns the initial ledger value of the newest epoch that the proposer has learned of. For a caller that gives up
   * before the proposal finishes.
   */
  reached(): { readonly first: LedgerValue; readonly isUnverified: boolean }
}

/**
 * The CASPaxos proposer (arXiv 1802.07000 §2.2) for one proposal or read: prepare, apply the action to the value with
 * the highest ballot, then accept.
 *
 * The proposer first reads without a ballot. If a majority reports the same accepted ballot, that ballot's value is
 * committed. No newer value was committed before the read began, since any two majorities share a voter. This is enough
 * to answer a read or refuse an action. A read that keeps colliding with writes falls back to rewriting the newest
 * value.
 *
 * Each accept also prepares the next ballot (§2.2.1), so a node that is the only writer needs one phase for a write.
 *
 * A closed value (one that names successors) is rewritten and installed at a majority of the successors, and the
 * proposal continues in their epoch. `committed` always means accepted by a majority of the value's voters.
 */
export function createProposer(init: ProposerInit): Proposer {
  const prepared = init.prepared?.value.epoch === init.first.epoch ? init.prepared : undefined
  const state: State = {
    init,
    timer: new ProposerTimer(),
    epoch: { first: init.first, isUnverified: init.isUnverified === true, round: init.round, reads: 0, prepared },
    phase: undefined,
    unasked: [],
    hasReadMajority: false,
    isPreparing: false,
    serial: 0,
    lastError: 'no voter has answered the ledger request',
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
      return begin(state, now)
    case 'wake':
      if (state.timer.deadline === null || now < state.timer.deadline) return []
      return state.phase === undefined ? startRound(state, now) : onTimeout(state, now, state.phase)
    case 'reply':
      return input.serial === state.serial ? onReply(state, now, input.from, input.reply) : []
    default:
      return input satisfies never
  }
}

function begin(state: State, now: Millis): ProposerEffect[] {
  const { init, epoch } = state
  const { prepared } = epoch
  // Skip the prepare phase only in the per-app format: in the other format, an action may need two writes.
  if (prepared === undefined || !capabilitiesOfLedger(prepared.value).batches) return startRound(state, now)
  const { value, ballot } = prepared
  const decision = init.action === null ? unchanged(value) : decide(value, init.action, init)
  if (decision === undefined) return startRound(state, now)
  const thrifty = isThrifty(decision.applied ?? init.action, value, decision.value, ballot.round)
  const first = thrifty ? cheapestMajority(init.self, prepared) : undefined
  // The cached value says that there is nothing to write. Confirm that with a quorum read, since other proposers may
  // have changed the ledger.
  if (decision.applied === null) return startRound(state, now, first)
  state.timer.startRound(now)
  return write(state, now, prepared, decision, first)
}

/**
 * Picks the voters to ask first: the majority that answered the last write, with the slowest replaced by this node,
 * whose own vote needs no round trip. This is safe because any majority may accept the prepared ballot.
 */
function cheapestMajority(self: NodeId, { majority, value }: Prepared): readonly NodeId[] {
  return majority.includes(self) || !value.voters.includes(self) ? majority : [self, ...majority.slice(0, -1)]
}

function onTimeout(state: State, now: Millis, { request, voters }: Phase): ProposerEffect[] {
  if (state.unasked.length > 0) return askVoters(state, now, request, state.unasked, [])
  if (request.type === 'install') state.unopened = request.first
  // A majority answered the read but with different values, and the other voters timed out. Another read would not
  // help, so settle the value with a write.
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
    state.lastError = 'a voter has not yet received the ledger state for the current epoch'
    // This voter missed the start of the epoch, so send it the epoch's initial value now. The voter verifies the
    // request.
    if (!isUnverified && phase?.request.type !== 'install') return ask({ type: 'install', group: first.group, first })
  }
  if (reply.type === 'illegal') state.lastError = reply.reason
  const result = phase?.onReply(from, reply)
  if (result === undefined) return []
  return result.type === 'resend' ? ask(result.request) : onResult(state, now, result)
}

function onResult(state: State, now: Millis, result: Exclude<PhaseResult, { type: 'resend' }>): ProposerEffect[] {
  if ('round' in result) state.epoch.round = Math.max(state.epoch.round, result.round)
  if ((state.epoch.prepared?.ballot.round ?? 0) < state.epoch.round) state.epoch.prepared = undefined
  switch (result.type) {
    case 'agreed':
    case 'disagreed':
      state.timer.recordLatency(now)
      state.hasReadMajority = true
      if (result.type === 'agreed') return onRead(state, now, result.value)
      // The voters disagree, so a write is in progress. Once all have answered, retry without waiting for the timeout.
      if (!result.allAnswered) return []
      return state.init.action === null ? backOff(state, now) : restart(state, now)
    case 'promised':
      state.timer.recordLatency(now)
      return onPromised(state, now, result.ballot, result.value)
    case 'accepted':
      state.epoch.prepared = result.prepared
      return state.isPreparing ? restart(state, now) : onCommitted(state, now, result.decision)
    case 'installed':
      return onInstalled(state, now, result.first)
    case 'preempted':
      state.lastError = 'the ledger write was repeatedly preempted by competing proposals'
      return backOff(state, now)
    case 'failed':
      return giveUp(state)
    default:
      return result satisfies never
  }
}

function onRead(state: State, now: Millis, value: LedgerValue): ProposerEffect[] {
  const { action } = state.init
  if (action === null || value.successors !== null) return onCommitted(state, now, unchanged(value))
  const decision = decide(value, action, state.init)
  // If the value just read already rules out the action, refuse it now. Starting a write round would needlessly preempt
  // other proposers.
  return decision?.applied === null ? finish(state, decision) : restart(state, now)
}

function onPromised(state: State, now: Millis, ballot: Ballot, value: LedgerValue): ProposerEffect[] {
  const { init } = state
  const wanted = value.successors === null ? init.action : null
  const mayPrepare = wanted !== null && wanted.type !== 'batch' && value.voters.includes(init.self)
  const action = mayPrepare ? firstStep(value, wanted, init.plan) : wanted
  state.isPreparing = action?.type !== wanted?.type
  const decision = action === null ? unchanged(value) : decide(value, action, init)
  if (decision === undefined) {
    state.lastError = 'a required rollout plan has not reached this node yet'
    // Fail a batch at once, so that its other actions do not wait for the missing plan.
    return action?.type === 'batch' ? giveUp(state) : backOff(state, now)
  }
  return write(state, now, { ballot, value }, decision)
}

function write(
  state: State,
  now: Millis,
  { ballot, value }: Pick<Prepared, 'ballot' | 'value'>,
  decision: Decision,
  first?: readonly NodeId[],
): ProposerEffect[] {
  const { init, epoch } = state
  epoch.prepared = undefined
  epoch.round = Math.max(epoch.round, ballot.round + 1)
  // There is no action to apply for a read, a refused action, or an epoch closed by a voter change. The value is still
  // written back unchanged, to ensure that the caller gets a committed value.
  const change = decision.applied && { from: value, action: decision.applied }
  return startPhase(state, now, acceptPhase(epoch.first, { ballot, change, decision }, init.plan), first)
}

function onCommitted(state: State, now: Millis, decision: Decision): ProposerEffect[] {
  const { value } = decision
  if (value.successors === null) return finish(state, decision)
  // A voter change has closed this epoch. Install the next epoch on its voters before reporting an outcome.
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
  return wasRequested ? finish(state, unchanged(first)) : restart(state, now)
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

function startRound(state: State, now: Millis, first?: readonly NodeId[]): ProposerEffect[] {
  const { init, epoch, timer } = state
  if (!timer.startRound(now)) return giveUp(state)
  if (epoch.reads < (init.action === null ? READ_TRIES : 1)) {
    epoch.reads += 1
    return startPhase(state, now, readPhase(epoch.first), first)
  }
  if (!mayWrite(init, epoch.first)) return giveUp(state)
  epoch.round += 1
  return startPhase(state, now, preparePhase(epoch.first, { round: epoch.round, node: init.self }))
}

/** Starts a phase by asking the voters in `first`. The other voters are asked only if those are slow. */
function startPhase(state: State, now: Millis, phase: Phase, first = phase.voters): ProposerEffect[] {
  setPhase(state, phase)
  const unasked = phase.voters.filter(voter => !first.includes(voter))
  return askVoters(state, now, phase.request, first, unasked)
}

function askVoters(
  state: State,
  now: Millis,
  request: VoterRequest,
  voters: readonly NodeId[],
  unasked: readonly NodeId[],
): ProposerEffect[] {
  state.unasked = unasked
  state.timer.startPhase(now, unasked.length === 0)
  return voters.map(voter => ({ type: 'ask', voter, serial: state.serial, request }))
}

/** Enters a new phase. Later replies to the previous phase are ignored. */
function setPhase(state: State, phase: Phase | undefined): void {
  state.phase = phase
  state.hasReadMajority = false
  state.serial += 1
}

const giveUp = (state: State): ProposerEffect[] => finish(state, undefined)

function finish(state: State, decision: Decision | undefined): ProposerEffect[] {
  const outcomes = outcomesOf(state.init.action, decision, state.lastError)
  const outcome = outcomes[0]!
  const { epoch } = state
  state.phase = undefined
  state.timer.stop()
  // A value committed in this epoch proves that the epoch exists. It can also be sent, as their starting state, to
  // voters that missed the start of the epoch.
  const proof = outcome.type !== 'no-quorum' && outcome.value.epoch === epoch.first.epoch ? outcome.value : undefined
  if (epoch.isUnverified && proof?.successors === null) {
    epoch.first = proof
    epoch.isUnverified = false
  }
  const { first, isUnverified, round, prepared } = epoch
  return [{ type: 'done', outcome, outcomes, prepared, first, isUnverified, round }]
}

const newEpoch = (first: LedgerValue): Epoch => ({ first, isUnverified: false, round: 0, reads: 0 })
const mayWrite = (init: ProposerInit, { voters }: LedgerValue): boolean => init.mayWrite?.(voters) ?? true

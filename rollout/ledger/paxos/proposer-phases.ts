import type { Digest, NodeId, Plan, Statement } from '../../../protocol/index.ts'
import type { Decision } from '../reducer/decide.ts'
import type { LedgerValue } from '../state/value.ts'
import { majorityOf } from '../voters/selection.ts'
import { actionsOf } from './batch.ts'
import { type Ballot, compareBallots, nextBallot, type VoterReply, type VoterRequest } from './messages.ts'

type AcceptRequest = Extract<VoterRequest, { type: 'accept' }>

/** The next ballot, which a majority promised when accepting `value`. It lets one write skip the prepare phase. */
export interface Prepared {
  readonly ballot: Ballot
  readonly value: LedgerValue
  /** The voters that promised the ballot: the first majority to answer. */
  readonly majority: readonly NodeId[]
}

export type PhaseResult =
  /** Send this request to the voter that just replied. */
  | { readonly type: 'resend'; readonly request: VoterRequest }
  | { readonly type: 'preempted'; readonly round: number }
  /** Too few voters are left for a majority, and retrying will not change their answers. */
  | { readonly type: 'failed' }
  /** A majority reports the same accepted ballot. `round` is the highest ballot round seen. */
  | { readonly type: 'agreed'; readonly round: number; readonly value: LedgerValue }
  /** A majority has answered, with different ballots. */
  | { readonly type: 'disagreed'; readonly round: number; readonly allAnswered: boolean }
  /** `value` has the highest accepted ballot among a majority's promises. */
  | { readonly type: 'promised'; readonly ballot: Ballot; readonly value: LedgerValue }
  | { readonly type: 'accepted'; readonly decision: Decision; readonly prepared: Prepared | undefined }
  | { readonly type: 'installed'; readonly first: LedgerValue }

/** One request to all voters, and the count of their replies. */
export interface Phase {
  readonly voters: readonly NodeId[]
  readonly request: VoterRequest
  /** Records a voter's reply. Returns the phase's result, or undefined if more replies are needed. */
  onReply(from: NodeId, reply: VoterReply): PhaseResult | undefined
}

const isMajority = (count: number, voters: readonly NodeId[]): boolean => count >= majorityOf(voters.length)

const failedWithout = (lost: ReadonlySet<NodeId>, voters: readonly NodeId[]): PhaseResult | undefined =>
  isMajority(voters.length - lost.size, voters) ? undefined : { type: 'failed' }

export function readPhase({ group, epoch, voters }: LedgerValue): Phase {
  const request: VoterRequest = { type: 'read', group, epoch }
  const states = new Map<NodeId, { ballot: Ballot; value: LedgerValue; promised?: Ballot | undefined }>()
  const notInstalled = new Set<NodeId>()
  function onReply(from: NodeId, reply: VoterReply): PhaseResult | undefined {
    if (reply.type === 'installed') return { type: 'resend', request }
    if (reply.type === 'not-installed') return failedWithout(notInstalled.add(from), voters)
    if (reply.type !== 'state') return undefined
    states.set(from, reply)
    if (!isMajority(states.size, voters)) return undefined
    const round = Math.max(...[...states.values()].map(({ ballot, promised = ballot }) => promised.round))
    for (const { ballot, value } of states.values()) {
      const agreeing = [...states.values()].filter(state => compareBallots(state.ballot, ballot) === 0)
      if (isMajority(agreeing.length, voters)) return { type: 'agreed', round, value }
    }
    return { type: 'disagreed', round, allAnswered: states.size === voters.length }
  }
  return { voters, request, onReply }
}

export function preparePhase({ group, epoch, voters }: LedgerValue, ballot: Ballot): Phase {
  const request: VoterRequest = { type: 'prepare', group, epoch, ballot }
  const promises = new Map<NodeId, { accepted: Ballot; value: LedgerValue }>()
  function onReply(from: NodeId, reply: VoterReply): PhaseResult | undefined {
    if (reply.type === 'installed') return { type: 'resend', request }
    if (reply.type === 'rejected') return { type: 'preempted', round: reply.promised.round }
    if (reply.type !== 'promised') return undefined
    promises.set(from, reply)
    if (!isMajority(promises.size, voters)) return undefined
    const { value } = [...promises.values()].reduce((a, b) => (compareBallots(b.accepted, a.accepted) > 0 ? b : a))
    return { type: 'promised', ballot, value }
  }
  return { voters, request, onReply }
}

export function acceptPhase(
  { group, epoch, voters }: LedgerValue,
  { ballot, change, decision }: Pick<AcceptRequest, 'ballot' | 'change'> & { readonly decision: Decision },
  planOf: (id: Digest) => Statement<Plan> | undefined,
): Phase {
  const { value } = decision
  const request: AcceptRequest = { type: 'accept', group, epoch, ballot, value, change, plan: null, preparesNext: true }
  const accepted = new Set<NodeId>()
  const promised = new Set<NodeId>()
  const against = new Set<NodeId>()
  function onReply(from: NodeId, reply: VoterReply): PhaseResult | undefined {
    if (reply.type === 'installed') return { type: 'resend', request }
    if (reply.type === 'rejected') return { type: 'preempted', round: reply.promised.round }
    if (reply.type === 'illegal') return failedWithout(against.add(from), voters)
    if (reply.type === 'need-plan') {
      // A voter does not look for the plan inside a batch, and gossip may not have brought it to this node either.
      const started = change && actionsOf(change.action).find(action => action.type === 'start')
      const plan = started?.plan ?? (value.plan === null ? undefined : planOf(value.plan))
      return plan && { type: 'resend', request: { ...request, plan } }
    }
    if (reply.type !== 'accepted') return undefined
    accepted.add(from)
    if (reply.promisesNext === true) promised.add(from)
    if (!isMajority(accepted.size, voters)) return undefined
    const prepared = isMajority(promised.size, voters)
      ? { ballot: nextBallot(ballot), value, majority: [...promised] }
      : undefined
    return { type: 'accepted', decision, prepared }
  }
  return { voters, request, onReply }
}

export function installPhase(first: LedgerValue): Phase {
  const { group, voters } = first
  const installed = new Set<NodeId>()
  function onReply(from: NodeId, reply: VoterReply): PhaseResult | undefined {
    if (reply.type !== 'installed') return undefined
    installed.add(from)
    return isMajority(installed.size, voters) ? { type: 'installed', first } : undefined
  }
  return { voters, request: { type: 'install', group, first }, onReply }
}

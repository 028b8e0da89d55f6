import type { NodeId } from '../../protocol/index.ts'
import type { VoterState } from './acceptor.ts'
import { type Ballot, compareBallots, type VoterReply } from './messages.ts'
import { isNewer, type Position } from './position.ts'
import { majorityOf } from './voter-selection.ts'

// A voter cannot tell from its disk whether that was restored from a snapshot. So before it votes in an epoch, after
// every start, it takes over what the other voters have promised and accepted.

export interface CatchUpInput {
  readonly self: NodeId
  /** If its file was lost, a committed value of the epoch at ballot zero. */
  readonly state: VoterState
  /** It is certain that this voter has lost state. */
  readonly hasForgotten: boolean
  /** What the other voters answered to a `peek`. One that has itself forgotten gives no answer. */
  readonly answers: ReadonlyMap<NodeId, VoterReply>
  /** The newest value that is known to be committed, from a voter's signed notice. */
  readonly witnessed: Position | undefined
  /** More answers or notices are not to be expected soon. */
  readonly hasWaited: boolean
}

export type CatchUp =
  /** Store this state, and vote. */
  | { readonly type: 'vote'; readonly state: VoterState }
  | { readonly type: 'wait' }
  /** It must not vote until more voters answer, or the ledger is recovered. */
  | { readonly type: 'abstain'; readonly reason: string }

/**
 * With answers from enough others to meet every majority that this voter was part of, it is as good as one that never
 * forgot. With fewer it trusts its disk, or a dead voter would keep a restarted one out for ever, unless there is
 * evidence of a loss.
 */
export function catchUp({ self, state, hasForgotten, answers, witnessed, hasWaited }: CatchUpInput): CatchUp {
  const { voters, epoch } = state.first
  const replies = [...answers].filter(([node]) => node !== self && voters.includes(node)).map(([, reply]) => reply)
  const states = replies.flatMap(reply => (reply.type === 'state' && reply.value.epoch === epoch ? [reply] : []))
  const answered = states.length + replies.filter(({ type }) => type === 'not-installed').length
  const needed = voters.length - majorityOf(voters.length) + 1
  const newest = states.reduce((a, b) => (compareBallots(b.ballot, a.ballot) > 0 ? b : a), {
    ballot: state.accepted,
    value: state.value,
  })
  if (answered < needed) {
    const isBehind = witnessed !== undefined && isNewer(witnessed, newest.value)
    if (hasForgotten || isBehind) return { type: 'abstain', reason: lossText(hasForgotten, voters.length === 1) }
    if (!hasWaited) return { type: 'wait' }
  }
  // This is what a late accept and a late prepare would do, so it is safe for a voter that forgot nothing.
  const accepts =
    compareBallots(newest.ballot, state.accepted) > 0 && compareBallots(newest.ballot, state.promised) >= 0
  const promised = states.map(reply => reply.promised ?? reply.ballot).reduce(higher, state.promised)
  if (!accepts && promised === state.promised) return { type: 'vote', state }
  const plan = newest.value.plan === state.plan?.id ? state.plan : null
  const accepted = accepts ? { accepted: newest.ballot, value: newest.value, plan } : {}
  return { type: 'vote', state: { ...state, promised, ...accepted } }
}

const higher = (a: Ballot, b: Ballot): Ballot => (compareBallots(b, a) > 0 ? b : a)

export function lossText(isCertain: boolean, isOnlyVoter: boolean): string {
  const loss = isCertain ? 'it has lost its ledger state' : 'its ledger state is older than one that other members have'
  return `${loss}, and ${isOnlyVoter ? 'is the only voter' : 'votes again once enough other voters answer'}`
}

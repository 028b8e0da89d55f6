import type { NodeId } from '../../../protocol/index.ts'
import { majorityOf } from '../voters/selection.ts'
import type { VoterState } from './acceptor.ts'
import { type Ballot, compareBallots, type VoterReply } from './messages.ts'
import { isNewer, type Position } from './position.ts'

// If a voter's disk was restored from a snapshot, the voter may have forgotten votes without knowing it. So after every
// start, before it votes in an epoch, it adopts the other voters' Paxos promises and accepted values.

export interface CatchUpInput {
  readonly self: NodeId
  /**
   * The voter's stored state. If the state file was lost, this holds a value committed in the epoch, with the ballots
   * set to zero.
   */
  readonly state: VoterState
  /** Whether this voter is known to have lost ledger state. */
  readonly hasForgotten: boolean
  /** The other voters' replies to a `peek` read. A voter that has lost its own state does not reply. */
  readonly answers: ReadonlyMap<NodeId, VoterReply>
  /** The epoch and version of the newest ledger value that a voter has signed and published as committed. */
  readonly witnessed: Position | undefined
  /** Whether the voter has waited long enough to expect no more replies or gossiped ledger values. */
  readonly hasWaited: boolean
}

export type CatchUp =
  /** Store this state, and vote. */
  | { readonly type: 'vote'; readonly state: VoterState }
  | { readonly type: 'wait' }
  /** The voter must not vote until more voters answer, or the ledger is recovered. */
  | { readonly type: 'abstain'; readonly reason: string }

/**
 * Decides whether a restarted voter may vote. Voting is safe once every possible majority contains another voter that
 * has replied. With fewer replies, this voter trusts its own disk unless there is evidence of lost state, so that one
 * dead peer cannot keep it from ever voting again.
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
  // Adopt the other voters' newest value and highest promised ballot. This is safe even if no state was lost.
  const ballot = asProposed(newest.ballot)
  const accepts = compareBallots(ballot, state.accepted) > 0 && compareBallots(ballot, state.promised) >= 0
  const promised = states.map(reply => reply.promised ?? reply.ballot).reduce(higher, state.promised)
  if (!accepts && promised === state.promised) return { type: 'vote', state }
  const plan = newest.value.plan === state.plan?.id ? state.plan : null
  const accepted = accepts ? { accepted: asAdopted(ballot, voters.indexOf(self)), value: newest.value, plan } : {}
  return { type: 'vote', state: { ...state, promised, ...accepted } }
}

/**
 * Returns a ballot of the voter's own that sorts directly above `ballot`. A prepare then finds the adopted value, but a
 * read does not count it as a vote, which would be wrong if the voter has forgotten a promise to refuse that ballot.
 */
const asAdopted = ({ round, node }: Ballot, voterIndex: number): Ballot => ({ round, node: `${node}+${voterIndex}` })

const asProposed = ({ round, node }: Ballot): Ballot => ({ round, node: node.split('+')[0]! })

const higher = (a: Ballot, b: Ballot): Ballot => (compareBallots(b, a) > 0 ? b : a)

export function lossText(isCertain: boolean, isOnlyVoter: boolean): string {
  const loss = isCertain ? 'it has lost its ledger state' : 'its ledger state is older than one that other members have'
  return `${loss}, and ${isOnlyVoter ? 'is the only voter' : 'votes again once enough other voters answer'}`
}

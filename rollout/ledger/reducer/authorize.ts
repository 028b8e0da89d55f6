import { isDeepStrictEqual } from 'node:util'
import type { NodeId, Order, Statement } from '../../../protocol/index.ts'
import type { VoterState } from '../paxos/acceptor.ts'
import type { VoterReply, VoterRequest } from '../paxos/messages.ts'
import { genesis } from '../single-rollout/value.ts'
import { type ActionOf, type LedgerAction, type LedgerValue, UNHEALTHY } from '../state/value.ts'

// Authorizes ledger requests. Only voters write to the ledger. Other members send their actions to a voter, and may act
// only for themselves or with a signed order.

/** The facts about the requesting member and the fleet that a voter needs to authorize a request. */
export interface Asker {
  readonly node: NodeId
  readonly isInGroup: boolean
  /** True if the member runs fleetd 0.1, which forwards orders without their signature, and the policy allows this. */
  readonly mayOmitSignature: boolean
  /**
   * Parses an order and verifies that its signer has authority over this ledger. Returns an error message on failure.
   */
  openOrder(bytes: Uint8Array): Statement<Order> | string
  /** Whether the member matches an app's placement. */
  matches?(app: string): boolean
  /** Whether a node is neither alive nor suspect, in which case another node may take its roster position. */
  isAbsent(node: NodeId): boolean
  /**
   * If `node` was launched to replace a host that the plan lists, returns the listed host whose place would be empty
   * once `node` is written off.
   */
  vacatedBy(node: NodeId): NodeId | undefined
}

/**
 * Returns why a member may not request this action, or undefined if the request is allowed. Any member may submit a
 * plan, because every voter verifies the plan.
 */
export function forbidden(group: string, action: LedgerAction, asker: Asker): string | undefined {
  switch (action.type) {
    case 'start':
      return action.supersedes && unordered(group, action.supersedes, asker)
    case 'start-stack':
      return undefined
    case 'release':
      return action.node === asker.node ? undefined : 'a member may release only its own permit'
    case 'finish':
      return action.node === asker.node ? undefined : 'a member may report only its own job runs'
    case 'claim':
    case 'grant':
    case 'already':
    case UNHEALTHY:
      if (action.node !== asker.node) return 'a member may act only for itself, but the request names a different node'
      if (!asker.isInGroup) return `the voter does not recognise this node as a member of group ${group}`
      return action.seat === undefined || action.seat === asker.node || asker.isAbsent(action.seat)
        ? undefined
        : 'a member may not act as the replacement for a host that is still alive'
    case 'move': {
      if (!asker.isInGroup) return `the voter does not recognise this node as a member of group ${group}`
      return mayTakePart(action, asker) ? undefined : 'a member may take only its own part in a move'
    }
    case 'lease':
      if (action.step === 'expire') return 'only a voter may make a lease expire'
      return action.node === asker.node ? undefined : 'a member may take or release a lease only for itself'
    case 'stack-step':
    case 'soaked':
    case 'stall':
    case 'skip':
    case 'reclaim':
    case 'assign':
    case 'record-data':
    case 'reconfigure':
    case 'close-epoch':
      return `only a voter may propose the ledger operation "${action.type}"`
    case 'pause':
    case 'resume':
    case 'promote':
    case 'abort':
    case 'undo':
    case 'write-off':
    case 'readmit':
      return unordered(group, action, asker)
    default:
      return action satisfies never
  }
}

function mayTakePart({ step, apps, from, to, failure, isFailover }: ActionOf<'move'>, asker: Asker): boolean {
  if (step === 'commit') return asker.node === to
  if (step === 'begin')
    return isFailover ? asker.node === to && apps.every(app => asker.matches?.(app)) : asker.node === from
  if (failure !== undefined) return asker.node === from
  return asker.node === from || asker.node === to || asker.isAbsent(isFailover ? to : from)
}

function unordered(group: string, action: Extract<LedgerAction, { type: Order['verb'] }>, asker: Asker) {
  if (action.order === undefined)
    return asker.mayOmitSignature && action.signedAt === undefined
      ? undefined
      : `the ${action.type} command arrived without its signature; submit it to a daemon of version 0.2 or later`
  const order = asker.openOrder(action.order)
  if (typeof order === 'string') return order
  const { verb, generation, node, reason } = order.body
  const isAsSigned =
    order.body.group === group &&
    verb === action.type &&
    reason === action.reason &&
    order.clock === action.signedAt &&
    ('node' in action
      ? node !== undefined && (action.node === node || (verb === 'write-off' && action.node === asker.vacatedBy(node)))
      : action.meant?.generation === generation)
  return isAsSigned ? undefined : 'the requested ledger change does not match the signed command'
}

/**
 * How far a non-voter's request may raise the promised Paxos round. Without a limit, one huge round number could leave
 * no higher ones for other proposers.
 */
const MAX_ROUND_JUMP = 1_000_000

export interface Sender {
  readonly node: NodeId
  /** Whether the sender is a voter in the newest epoch that this node has verified. */
  readonly isKnownVoter: boolean
  /** Whether the sender or any voter runs fleetd 0.1, in which every member may propose. */
  readonly mayPropose: boolean
}

/**
 * Decides what an acceptor does with a peer's request.
 *
 * - `vote`: handle it normally.
 * - `proxy`: propose the action on the sender's behalf, and answer `accepted` only if that commits the same value.
 * - `verify`: the sender wants to start a new epoch but is not a known voter, so check the epoch with a separate read.
 *
 * A non-voter's Paxos accept request is proxied and never stored, because the sender could have skipped the prepare
 * phase.
 */
export function admit(
  state: VoterState | null,
  request: VoterRequest,
  sender: Sender,
): 'vote' | 'proxy' | 'verify' | VoterReply {
  if (request.type === 'read') return 'vote'
  const isVoter = state?.first.voters.includes(sender.node) === true
  if (request.type === 'install') {
    const { first } = request
    const changesNothing = state !== null && state.first.epoch >= first.epoch
    return changesNothing || isVoter || sender.isKnownVoter || isGenesis(first) ? 'vote' : 'verify'
  }
  // This voter has no state for the request's epoch yet. Say so here instead of leaving it to the acceptor: if that
  // state arrived before the acceptor ran, the request would bypass the checks below.
  if (state === null || state.first.epoch < request.epoch) return { type: 'not-installed' }
  // Anyone may send a request for an earlier epoch, because it cannot change the acceptor's state.
  if (isVoter || state.first.epoch > request.epoch) return 'vote'
  if (!sender.mayPropose)
    return { type: 'illegal', reason: 'only voters write to the ledger, and the sender is not a voter' }
  if (request.type === 'accept') return 'proxy'
  return request.ballot.round - state.promised.round > MAX_ROUND_JUMP
    ? { type: 'illegal', reason: 'the Paxos ballot number is too far ahead of the last one that this voter promised' }
    : 'vote'
}

/**
 * Whether `first` is a ledger's initial value. Its voter list is checked against the policy by the acceptor, not here.
 */
const isGenesis = (first: LedgerValue): boolean => isDeepStrictEqual(first, genesis(first.group, first.voters))

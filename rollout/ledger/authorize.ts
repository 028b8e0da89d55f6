import { isDeepStrictEqual } from 'node:util'
import type { NodeId, Order, Statement } from '../../protocol/index.ts'
import type { VoterState } from './acceptor.ts'
import { genesis } from './apply.ts'
import type { VoterReply, VoterRequest } from './messages.ts'
import type { LedgerAction, LedgerValue } from './value.ts'

// Only voters write to the register. Any other member asks one of them, and may act only for itself or by a signed order.

/** What a voter knows about the member that asks, and about the fleet. */
export interface Asker {
  readonly node: NodeId
  readonly isInGroup: boolean
  /** It runs fleetd 0.1, which checks an order's signature and does not pass it on, and the policy allows that. */
  readonly mayOmitSignature: boolean
  /** Verifies that the order's signer may give it for this ledger. Returns the reason if not. */
  openOrder(bytes: Uint8Array): Statement<Order> | string
  /** Whether a node is neither alive nor suspect, so that another may take its roster position. */
  isAbsent(node: NodeId): boolean
  /** The roster position that writing off this successor host leaves empty. */
  vacatedBy(node: NodeId): NodeId | undefined
}

/** Why a voter will not propose this action for another member. A plan proves itself, and every voter checks it. */
export function forbidden(group: string, action: LedgerAction, asker: Asker): string | undefined {
  switch (action.type) {
    case 'start':
      return undefined
    case 'release':
      return action.node === asker.node ? undefined : 'a member may release only its own permit'
    case 'finish':
      return action.node === asker.node ? undefined : 'a member may report only its own runs'
    case 'claim':
    case 'grant':
    case 'already':
    case 'unwell':
      if (action.node !== asker.node) return 'a member may act only for itself'
      if (!asker.isInGroup) return `the voter does not know this node as a member of group ${group}`
      return action.seat === undefined || action.seat === asker.node || asker.isAbsent(action.seat)
        ? undefined
        : 'a member may not take the roster position of a host that is alive'
    case 'soaked':
    case 'stall':
    case 'skip':
    case 'reclaim':
    case 'assign':
    case 'reconfigure':
    case 'close-epoch':
      return `only a voter may propose ${action.type}`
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

function unordered(group: string, action: Extract<LedgerAction, { type: Order['verb'] }>, asker: Asker) {
  if (action.order === undefined)
    return asker.mayOmitSignature && action.signedAt === undefined
      ? undefined
      : `the order to ${action.type} came without its signature; submit it to a daemon of version 0.2 or later`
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
  return isAsSigned ? undefined : 'the action differs from the order that was signed'
}

/** How far one request of a non-voter may raise the promised round, so that nobody can use up the rounds. */
const MAX_ROUND_JUMP = 1_000_000

export interface Sender {
  readonly node: NodeId
  /** It votes in the newest epoch that this node has verified. */
  readonly isKnownVoter: boolean
  /** It or one of the voters runs fleetd 0.1, in which every member is a proposer. */
  readonly mayPropose: boolean
}

/**
 * What an acceptor does with a peer's request.
 *
 * - `vote`: handle it.
 * - `proxy`: the accept of a non-voter. It could have skipped the first phase, so it is never stored. The voter proposes
 *   the action itself, and answers `accepted` only if that commits the same value.
 * - `verify`: an install from a peer that is not known to be a voter. The node finds the epoch by a read of its own.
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
  // Answered here, since the epoch could be installed before the request reaches the acceptor.
  if (state === null || state.first.epoch < request.epoch) return { type: 'not-installed' }
  // The acceptor changes nothing for an earlier epoch.
  if (isVoter || state.first.epoch > request.epoch) return 'vote'
  if (!sender.mayPropose) return { type: 'illegal', reason: 'only voters write to the ledger' }
  if (request.type === 'accept') return 'proxy'
  return request.ballot.round - state.promised.round > MAX_ROUND_JUMP
    ? { type: 'illegal', reason: 'the ballot is too high' }
    : 'vote'
}

/** The acceptor compares its voters with the policy's. */
const isGenesis = (first: LedgerValue): boolean => isDeepStrictEqual(first, genesis(first.group, first.voters))

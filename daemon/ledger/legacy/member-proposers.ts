// Compatibility with fleetd 0.1, where every member proposes for itself and voters accept only some forwarded actions.
import { LIMITS, type Millis, type NodeId } from '../../../protocol/index.ts'
import { agreesWith, type VoterReply, type VoterRequest } from '../../../rollout/index.ts'
import { type ProposeFor, withVoterTime } from '../client/proposal-server.ts'
import type { LedgerMembers } from '../members.ts'

/** Whether any of these nodes runs fleetd 0.1, in which case a non-voter has to propose for itself. */
export const needsMemberProposers = (members: Pick<LedgerMembers, 'isOldRelease'>, nodes: readonly NodeId[]): boolean =>
  nodes.some(members.isOldRelease)

/**
 * Handles a non-voter's Paxos `accept` by running a new proposal for its action, since the sender may have skipped
 * `prepare`.
 */
export async function proxyAccept(
  { proposeFor, now }: { readonly proposeFor: ProposeFor; readonly now: () => Millis },
  from: NodeId,
  request: Extract<VoterRequest, { type: 'accept' }>,
  signal: AbortSignal,
): Promise<VoterReply> {
  const { group, change, value, ballot } = request
  if (change?.action.type === 'batch')
    return { type: 'illegal', reason: 'only voters may propose a batch of ledger changes' }
  // Keep the proposer's timestamp if plausible, because the proposer computed its expected value with that timestamp.
  const action = change === null ? null : withVoterTime(change.action, now(), LIMITS.clockSkew)
  const outcome = await proposeFor(from, { group, action }, signal)
  if (outcome.type === 'no-quorum') return { type: 'illegal', reason: outcome.reason }
  // Reject if the result is not the value that the sender expected. The sender then reads the ledger again, and sees
  // whether its action took effect.
  return agreesWith(outcome.value, value) ? { type: 'accepted' } : { type: 'rejected', promised: ballot }
}

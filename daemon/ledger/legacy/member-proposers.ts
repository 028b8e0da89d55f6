// In fleetd 0.1 every member is a proposer, and its voters do not propose everything for others.
import { LIMITS, type Millis, type NodeId } from '../../../protocol/index.ts'
import { agreesWith, type VoterReply, type VoterRequest } from '../../../rollout/index.ts'
import type { LedgerMembers } from '../members.ts'
import { type ProposeFor, withVoterTime } from '../proposal-server.ts'

/** Whether one of these nodes runs fleetd 0.1, so that a member that is no voter has to propose for itself. */
export const needsMemberProposers = (members: Pick<LedgerMembers, 'isOldRelease'>, nodes: readonly NodeId[]): boolean =>
  nodes.some(members.isOldRelease)

/** Proposes the action of a member's `accept` instead of storing it, since the member could have skipped `prepare`. */
export async function proxyAccept(
  { proposeFor, now }: { readonly proposeFor: ProposeFor; readonly now: () => Millis },
  from: NodeId,
  request: Extract<VoterRequest, { type: 'accept' }>,
  signal: AbortSignal,
): Promise<VoterReply> {
  const { group, change, value, ballot } = request
  if (change?.action.type === 'batch') return { type: 'illegal', reason: 'only voters write batches' }
  // The proposer expects the value that its own time gives, so that is kept if it is plausible.
  const action = change === null ? null : withVoterTime(change.action, now(), LIMITS.clockSkew)
  const outcome = await proposeFor(from, { group, action }, signal)
  if (outcome.type === 'no-quorum') return { type: 'illegal', reason: outcome.reason }
  // After a rejection the proposer reads again, and finds whether its action has taken effect.
  return agreesWith(outcome.value, value) ? { type: 'accepted' } : { type: 'rejected', promised: ballot }
}

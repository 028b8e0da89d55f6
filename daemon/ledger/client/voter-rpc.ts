import { FleetError, type NodeId } from '../../../protocol/index.ts'
import { decodeReply, encodeRequest, type VoterReply, type VoterRequest } from '../../../rollout/index.ts'
import { timeLimit } from '../../base/time-limit.ts'
import type { LedgerContext } from '../context.ts'
import type { GroupView } from '../group-view.ts'
import { abstentionInText } from '../legacy/abstention-texts.ts'

export const VOTER_SERVICE = 'ledger'
const REQUEST_TIMEOUT_MS = 2_000

export async function askRemoteVoter(
  { network, members }: LedgerContext,
  to: NodeId,
  request: VoterRequest,
  signal: AbortSignal,
): Promise<VoterReply> {
  const options = { signal: timeLimit(REQUEST_TIMEOUT_MS, signal), addresses: members.addresses(to) }
  return decodeReply(await network.request(to, VOTER_SERVICE, encodeRequest(request), options))
}

/** Throws `unavailable` if the reply depends on a ledger recovery that this node has not received yet. */
export function requireKnownEra(view: GroupView, reply: VoterReply): VoterReply {
  if (reply.type === 'moved' && !view.isKnownEra(reply.first))
    throw new FleetError(
      'unavailable',
      'cannot use the ledger yet: it was recovered, and this node has not received the signed recovery; try again shortly',
    )
  return reply
}

/**
 * Creates the error for a voter that is alive but must not vote. The cause goes in `detail`, which every fleetd version
 * accepts. `message` must contain the matching phrase from legacy/abstention-texts.ts, or a ledger recovery drafted on
 * fleetd 0.2 would treat the voter as permanently lost.
 */
export const abstentionError = (abstains: 'lost-state' | 'disputed-recovery', message: string): FleetError =>
  new FleetError('unavailable', message, { detail: { abstains } })

/** Returns why a voter abstained, or undefined for any other error. A newer fleetd may send an unknown reason. */
export const abstentionOf = ({ detail, message }: FleetError): string | undefined =>
  typeof detail.abstains === 'string' ? detail.abstains : abstentionInText(message)

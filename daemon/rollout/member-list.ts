import { pause, withDeadline } from '../base/time-limit.ts'
import { RECONNECT_MS } from '../cluster/members/index.ts'
import type { NodeContext } from '../cluster/node-context.ts'
import type { Ledger } from '../ledger/index.ts'

const RECHECK_MS = 25

/** The answer to a request for a permit that was not sent, because `awaitMemberList` returned false. */
export const NO_MEMBER_LIST = {
  type: 'no-quorum',
  reason: 'no quorum: fleetd has not reached the other members since it started',
} as const

/**
 * Waits a few seconds for the member list, and returns whether a permit may be requested. The host that asks tells the
 * ledger which members do not serve, and one that has just started would say that all do.
 */
export async function awaitMemberList(
  { directory, network, labels }: Pick<NodeContext, 'directory' | 'network' | 'labels'>,
  known: Ledger['known'],
  signal: AbortSignal,
): Promise<boolean> {
  const isReady = (): boolean => {
    const sync = directory.members()?.firstSync() ?? 'alone'
    // A request can reach the voters before the first link is up, so only the sole voter may go on alone.
    const isSoleVoter = known(labels().group)?.voters.every(voter => voter === network.self) ?? true
    return sync === 'done' || (sync === 'alone' && isSoleVoter)
  }
  await withDeadline(signal, RECONNECT_MS, async limit => {
    while (!isReady() && !limit.aborted) await pause(RECHECK_MS, limit)
  })
  return isReady()
}

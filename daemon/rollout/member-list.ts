import { pause, withDeadline } from '../base/time-limit.ts'
import { RECONNECT_MS } from '../cluster/members/index.ts'
import type { NodeContext } from '../cluster/node-context.ts'
import type { Ledger } from '../ledger/index.ts'

const RECHECK_MS = 25

/** The outcome reported when a permit request is not sent because `awaitMemberList` returned false. */
export const NO_MEMBER_LIST = {
  type: 'no-quorum',
  reason: 'no quorum: fleetd has not reached the other members since it started',
} as const

/**
 * Waits a few seconds for the member list, and returns whether a permit may be requested. A permit request lists the
 * unavailable members, so without the wait a newly started daemon would wrongly list none, and a metered host
 * would list those of hours ago.
 */
export async function awaitMemberList(
  { directory, network, labels }: Pick<NodeContext, 'directory' | 'network' | 'labels'>,
  known: Ledger['known'],
  signal: AbortSignal,
): Promise<boolean> {
  const isReady = (): boolean => {
    const sync = directory.members()?.firstSync() ?? 'alone'
    // A node with no gossip links may proceed only if it is the group's sole voter. Otherwise its permit request could
    // reach the other voters while its member list is still empty.
    const isSoleVoter = known(labels().group)?.voters.every(voter => voter === network.self) ?? true
    return sync === 'done' || (sync === 'alone' && isSoleVoter)
  }
  directory.members()?.refresh()
  await withDeadline(signal, RECONNECT_MS, async limit => {
    while (!isReady() && !limit.aborted) await pause(RECHECK_MS, limit)
  })
  return isReady()
}

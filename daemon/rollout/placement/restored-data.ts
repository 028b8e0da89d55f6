import pLimit from 'p-limit'
import type { MemberSnapshot } from '../../../membership/index.ts'
import { capabilitiesOf, isReachable, type NodeId } from '../../../protocol/index.ts'
import type { AppPeers } from '../apps/peers.ts'

const MAX_ASKED = 256
const CONCURRENCY = 16

/** Asks the members on which of them an operator has put data of an app. A member that does not answer has none. */
export async function hostsWithRestoredData(
  members: readonly MemberSnapshot[],
  app: string,
  peers: Pick<AppPeers, 'hasRestoredData'>,
  signal: AbortSignal,
): Promise<NodeId[]> {
  const asked = members.filter(member => isReachable(member) && capabilitiesOf(member).tracksAppData)
  const limit = pLimit(CONCURRENCY)
  const ask = async ({ id }: MemberSnapshot): Promise<NodeId[]> =>
    (await peers.hasRestoredData(id, app, signal).catch(() => false)) ? [id] : []
  return (await Promise.all(asked.slice(0, MAX_ASKED).map(member => limit(ask, member)))).flat()
}

import pLimit from 'p-limit'
import * as z from 'zod'
import type { MemberSnapshot } from '../../../membership/index.ts'
import { fields, isReachable, LIMITS, type NodeId, type Recovery } from '../../../protocol/index.ts'
import { timeLimit } from '../../base/time-limit.ts'
import { isAlone } from '../../cluster/members/directory.ts'
import type { NodeContext } from '../../cluster/node-context.ts'
import { defineRpc, message } from '../../network/rpc/define.ts'

const listSchema = z.array(z.object({ node: fields.nodeId, zone: fields.label })).max(LIMITS.recoveredMembers)
/** The RPC that asks a peer which members of a group may be out of service. */
const MEMBERS = defineRpc('ledger-members', {
  request: message(fields.label, LIMITS.name * 2),
  response: message(listSchema, LIMITS.recovery),
})
const TIMEOUT_MS = 3_000
const MAX_CONCURRENT_REQUESTS = 64

type Members = Recovery['members']

/** Lists the group's members that could hold a permit unknown to the surviving hosts. */
export const mayBeOut = (all: readonly MemberSnapshot[], group: string): Members =>
  all
    .filter(member => member.group === group && member.layers.length > 0)
    .filter(member => isReachable(member) || member.status === 'failed')
    .map(({ id, zone }) => ({ node: id, zone }))

/**
 * Tells peers, on request, which members might hold a permit that was lost with the voters. Returns a function that
 * asks all live members the same question and merges their answers.
 */
export function createMemberCensus({
  network,
  directory,
}: Pick<NodeContext, 'network' | 'directory'>): (group: string, signal: AbortSignal) => Promise<Members> {
  MEMBERS.serve(network, group => mayBeOut(directory.all(), group).slice(0, LIMITS.recoveredMembers))

  return async (group, outer) => {
    const signal = timeLimit(TIMEOUT_MS, outer)
    const limit = pLimit(MAX_CONCURRENT_REQUESTS)
    const ask = (peer: NodeId): Promise<Members> =>
      MEMBERS.call(network, peer, group, signal, directory.find(peer)?.addresses ?? [])
    const peers = directory
      .all()
      .filter(({ id, status }) => status === 'alive' && id !== network.self)
      .toSorted((a, b) => Number(b.group === group) - Number(a.group === group))
    // Treat a failed request as an empty list, since fleetd 0.1 does not support this RPC.
    const lists = await Promise.all(peers.map(({ id }) => limit(ask, id).catch((): Members => [])))
    const hasGone = (node: NodeId): boolean => {
      const member = directory.find(node)
      return member !== undefined && (member.status === 'left' || member.group !== group)
    }
    const reported = lists.map(list => list.filter(({ node }) => !hasGone(node)))
    return unionOf(mayBeOut(directory.all(), group), reported)
  }
}

/**
 * Merges the member lists. If the result is too large, keeps only hosts listed by this node or by two peers, so that
 * one member cannot block a recovery by inventing hosts.
 */
function unionOf(own: Members, lists: readonly Members[]): Members {
  const union = new Map([...lists.flat(), ...own].map(member => [member.node, member]))
  if (union.size <= LIMITS.recoveredMembers) return [...union.values()]
  const sets = [own, own, ...lists].map(list => new Set(list.map(({ node }) => node)))
  return [...union.values()].filter(({ node }) => sets.filter(set => set.has(node)).length > 1)
}

/**
 * If this daemon has reached no member since startup, returns the peers that it knew before (an empty list on a new
 * host). Such a daemon cannot tell a lost quorum from a fault in its own network. Returns undefined if it has reached a
 * member, or if it founded the fleet and never had peers.
 */
export async function unreachedPeers(
  node: Pick<NodeContext, 'network' | 'directory' | 'trust' | 'dataDir'>,
): Promise<readonly NodeId[] | undefined> {
  const { self } = node.network
  if (!isAlone(node.directory, self)) return undefined
  const peers = (await node.dataDir.peers.load().catch(() => [])).map(([peer]) => peer).filter(peer => peer !== self)
  const firstGroups = Object.values(node.trust.demand().chain[0]!.body.groups)
  const isFounder = firstGroups.some(({ genesisVoters }) => genesisVoters.includes(self))
  return isFounder && peers.length === 0 ? undefined : peers
}

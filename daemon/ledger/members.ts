import type { Address, NodeId } from '../../protocol/index.ts'
import type { NodeContext } from '../cluster/node-context.ts'

/** What the voter, the quorum client and the cache need to know about members. */
export interface LedgerMembers {
  addresses(node: NodeId): readonly Address[]
  isAlive(node: NodeId): boolean
  /** Whether the node is this one or a known member. */
  isMember(node: NodeId): boolean
  /** Whether the group has members, or a policy names voters for it. */
  isGroup(group: string): boolean
  /** Members with a link to this node. */
  neighbours(): readonly NodeId[]
  /** All other members that are alive. */
  alive(): readonly NodeId[]
}

export const ledgerMembersOf = ({ directory, network, trust }: NodeContext): LedgerMembers => ({
  addresses: node => directory.find(node)?.addresses ?? [],
  isAlive: node => directory.find(node)?.status === 'alive',
  isMember: node => node === network.self || directory.knows(node),
  isGroup: group =>
    trust.demand().chain.some(({ body }) => body.groups[group] !== undefined) ||
    directory.all().some(member => member.group === group),
  neighbours: () => directory.members()?.links() ?? [],
  alive: () => directory.all().flatMap(({ id, status }) => (status === 'alive' && id !== network.self ? [id] : [])),
})

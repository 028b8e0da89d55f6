import { type Address, budgetOf, isKnownToLack, type NodeId } from '../../protocol/index.ts'
import type { GroupRules } from '../../rollout/index.ts'
import { takeDeltas } from '../cluster/legacy/whole-messages.ts'
import type { NodeContext } from '../cluster/node-context.ts'
import { mayConvert } from './plans/conversion.ts'
import type { Plans } from './plans/plans.ts'
import type { HandoverStore } from './reconfiguration/handover-store.ts'

/** What a group's ledger needs to know about members. */
export interface LedgerMembers {
  addresses(node: NodeId): readonly Address[]
  isAlive(node: NodeId): boolean
  /** Whether the node is listed and runs fleetd 0.1. */
  isOldRelease(node: NodeId): boolean
  /** Whether the node is listed as failed or left. */
  isDown(node: NodeId): boolean
  /** Whether the node is this one or a known member. */
  isMember(node: NodeId): boolean
  /** Whether the group exists: it has members or plans, or is named in a policy or a handover. */
  isGroup(group: string): boolean
  /** Whether every member understands a ledger value that is gossiped as a delta against an earlier value. */
  takeDeltas(): boolean
  /** Members with a link to this node. */
  neighbours(): readonly NodeId[]
  /** Creates a function that returns those of the neighbours that one ledger's routine poll may ask now. */
  pollFilter(): (peers: readonly NodeId[]) => NodeId[]
  /** Whether the node is a metered host that has this one as its link to the fleet. */
  dependsOnSelf(node: NodeId): boolean
  /** Lists the live members other than this node, optionally filtered by group. */
  alive(group?: string): readonly NodeId[]
}

export const ledgerMembersOf = (
  { directory, metered, network, trust }: NodeContext,
  plans: Pick<Plans, 'of'>,
  handovers: Pick<HandoverStore, 'excepts'>,
): LedgerMembers => ({
  addresses: node => directory.find(node)?.addresses ?? [],
  isAlive: node => directory.find(node)?.status === 'alive',
  isOldRelease: node => isKnownToLack(directory.find(node), 'proposesForMembers'),
  isDown: node => ['failed', 'left'].includes(directory.find(node)?.status ?? ''),
  isMember: node => node === network.self || directory.knows(node),
  isGroup: group =>
    plans.of(group).length > 0 ||
    handovers.excepts(group) ||
    trust.demand().chain.some(({ body }) => body.groups[group] !== undefined) ||
    directory.hasGroup(group),
  takeDeltas: () => takeDeltas(directory.all()),
  neighbours: () => directory.members()?.links() ?? [],
  pollFilter: () => metered.pollFilter(),
  dependsOnSelf: node => metered.isMeteredLink(node) && !metered.isSelfMetered(),
  alive: wanted =>
    (wanted === undefined ? directory.all() : directory.inGroup(wanted))
      .filter(({ id, status }) => status === 'alive' && id !== network.self)
      .map(({ id }) => id),
})

export const groupRulesOf = ({ directory, trust }: NodeContext): GroupRules => ({
  cap: group => budgetOf(trust.demand().policy, group, directory.sizeOf(group)),
  mayConvert: (value, layer) => mayConvert(value, layer, directory.all()),
})

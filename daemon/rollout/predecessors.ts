import type { LaunchToken, NodeId, Plan, Statement } from '../../protocol/index.ts'
import type { MemberLookup } from '../cluster/members/lookup.ts'

/** The position that this node takes in plans' rosters. A successor host inherits that of the host that it replaced. */
export interface RosterPosition {
  /** Recomputes the position for this plan. Returns the predecessor whose position is inherited, if any. */
  update(plan: Statement<Plan> | undefined): NodeId | undefined
  /** The inherited position as of the last update, or this node's own id. */
  current(): NodeId
}

export function createRosterPosition(
  self: NodeId,
  launched: LaunchToken | undefined,
  members: Pick<MemberLookup, 'find'>,
): RosterPosition {
  let inherited: NodeId | undefined

  function inheritedIn(plan: Statement<Plan> | undefined): NodeId | undefined {
    const isInRoster = (node: NodeId): boolean => plan?.body.roster.includes(node) === true
    if (launched === undefined || isInRoster(self)) return undefined
    const { node, seat } = launched.launch.body
    const status = members.find(node)?.status
    // The position passes on only when the predecessor is gone.
    if (status === 'alive' || status === 'suspect') return undefined
    // The plan may be older than the predecessor, and name an earlier one.
    return [node, seat, ...predecessors(node, members)].find(isInRoster)
  }

  return {
    update(plan) {
      inherited = inheritedIn(plan)
      return inherited
    },
    current: () => inherited ?? self,
  }
}

/** The hosts that this one replaced, newest first, as far as the member list has them. */
export function* predecessors(node: NodeId, members: Pick<MemberLookup, 'find'>): Iterable<NodeId> {
  const line = [node]
  for (let at = members.find(node)?.replaces?.node; at !== undefined && !line.includes(at); ) {
    yield at
    line.push(at)
    at = members.find(at)?.replaces?.node
  }
}

/**
 * The roster position that writing off this successor host leaves empty, so that a rollout would wait for it forever.
 * Undefined while another host may fill it: one that is only unreachable may still hold a permit, and was not written
 * off.
 */
export function positionVacatedBy(node: NodeId, roster: readonly NodeId[], members: MemberLookup): NodeId | undefined {
  if (roster.includes(node)) return undefined
  const isGone = (other: NodeId): boolean => ['left', undefined].includes(members.find(other)?.status)
  for (const at of predecessors(node, members)) {
    const others = members.all().filter(({ id, replaces }) => id !== node && replaces?.node === at)
    if (!isGone(at) || others.some(({ id }) => !isGone(id))) return undefined
    if (roster.includes(at)) return at
  }
  return undefined
}

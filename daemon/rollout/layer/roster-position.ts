import { isReachable, type LaunchToken, type NodeId, type Plan, type Statement } from '../../../protocol/index.ts'
import type { MemberLookup } from '../../cluster/members/lookup.ts'
import { predecessors } from '../../cluster/members/predecessors.ts'

/** This node's position in a plan's roster. A successor host inherits the position of the host that it replaced. */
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
    // Inherit the roster position only once the predecessor is unreachable.
    if (isReachable(members.find(node))) return undefined
    // Search earlier predecessors too, because the plan may predate the host that this node replaced.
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

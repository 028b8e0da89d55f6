import { isReachable, type LaunchToken, type NodeId, type Plan, type Statement } from '../../../protocol/index.ts'
import { predecessors } from '../../../rollout/index.ts'
import type { MemberLookup } from '../../cluster/members/directory.ts'

/** This node's position in a plan's roster. A successor host inherits the position of the host that it replaced. */
export interface RosterPosition {
  /**
   * Recomputes which entry of the plan's roster this host uses. If it is the entry of a host that this one replaced,
   * returns that host's id.
   */
  update(plan: Statement<Plan> | undefined): NodeId | undefined
  /**
   * Returns the id to look up in the plan's host list: the predecessor found by the last `update`, or else this node's
   * own id.
   */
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
    const { node, seat: rosterId } = launched.launch.body
    // This host was launched to replace `node`. It takes that node's place in the plan only once the node is
    // unreachable.
    if (isReachable(members.find(node))) return undefined
    // `node` may itself have replaced another host since the plan was made, so search the whole chain of replaced
    // hosts.
    return [node, rosterId, ...predecessors(node, members)].find(isInRoster)
  }

  return {
    update(plan) {
      inherited = inheritedIn(plan)
      return inherited
    },
    current: () => inherited ?? self,
  }
}

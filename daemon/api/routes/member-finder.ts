import type { MemberSnapshot } from '../../../membership/index.ts'
import { FleetError, membersCalled, type NodeId } from '../../../protocol/index.ts'
import type { Members } from '../../cluster/members/index.ts'
import type { ClusterDeps } from '../deps.ts'

export interface MemberFinder {
  /** Returns the member list. Throws `unclaimed` until the daemon has joined a fleet. */
  members(): Members
  /** Lists every member. Throws like `members`. */
  list(): readonly MemberSnapshot[]
  /**
   * Finds a member by name, id, or a prefix of either. If members share a name, a live one is preferred. Throws
   * `not-found` if no member matches, and `conflict` if several do.
   */
  find(reference: string): MemberSnapshot
  /** Returns a node's name, or its id if the node is unknown. */
  nameOf(node: NodeId): string
}

export function memberFinder(cluster: ClusterDeps): MemberFinder {
  const members = (): Members => {
    cluster.trust.demand()
    return cluster.members()!
  }
  const list = (): readonly MemberSnapshot[] => members().members()
  const find = (reference: string): MemberSnapshot => {
    const found = membersCalled(list(), reference)
    if (found.length === 0)
      throw new FleetError('not-found', `no member ${JSON.stringify(reference)}; see "fleetctl members"`)
    if (found.length > 1)
      throw new FleetError(
        'conflict',
        `${JSON.stringify(reference)} matches several members: ${found.map(member => `${member.name} (${member.id})`).join(', ')}; give the full id`,
      )
    return found[0]!
  }
  return { members, list, find, nameOf: node => cluster.members()?.find(node)?.name ?? node }
}

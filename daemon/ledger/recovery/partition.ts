import type { MemberSnapshot } from '../../../membership/index.ts'
import type { NodeId } from '../../../protocol/index.ts'
import { majorityOf } from '../../../rollout/index.ts'

type Member = Pick<MemberSnapshot, 'id' | 'group' | 'zone' | 'status'>

/**
 * Whether a majority of the voters may still be running behind a network partition. This is likely if they became
 * unreachable together with all other members of their group and zone.
 */
export function mayBePartitioned(group: string, voters: readonly NodeId[], members: readonly Member[]): boolean {
  const reachable = members.filter(({ status }) => status === 'alive')
  const isElsewhere = (voter: NodeId): boolean => {
    const member = members.find(({ id }) => id === voter)
    if (member === undefined) return !reachable.some(other => other.group === group)
    return (
      member.status !== 'left' && !reachable.some(other => other.group === member.group && other.zone === member.zone)
    )
  }
  return voters.filter(isElsewhere).length >= majorityOf(voters.length)
}

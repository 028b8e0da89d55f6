import type { MemberSnapshot } from '../../../../membership/index.ts'
import { capabilitiesOf, type NodeId } from '../../../../protocol/index.ts'

type Member = Pick<MemberSnapshot, 'id' | 'status' | 'features'>

const keepsInvites = (member: Member): boolean => capabilitiesOf(member).tracksInvites

/**
 * Chooses the members to sync invite statements with, normally the neighbours. fleetd 0.1 does not forward these
 * statements, so while any member runs that version, the newer daemons also sync along a ring ordered by node id.
 */
export function invitePeers(self: NodeId, links: readonly NodeId[], members: readonly Member[]): NodeId[] {
  const old = new Set(members.filter(member => member.status !== 'left' && !keepsInvites(member)).map(({ id }) => id))
  if (old.size === 0) return [...links]
  const others = members
    .filter(member => member.id !== self && member.status === 'alive' && keepsInvites(member))
    .map(({ id }) => id)
    .sort()
  const ring = [...others.filter(id => id > self), ...others.filter(id => id < self)]
  return [...new Set([...links.filter(id => !old.has(id)), ...ring.slice(0, 1), ...ring.slice(-1)])]
}

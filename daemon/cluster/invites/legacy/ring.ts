import type { MemberSnapshot } from '../../../../membership/index.ts'
import type { NodeId } from '../../../../protocol/index.ts'

type Member = Pick<MemberSnapshot, 'id' | 'status' | 'features'>

const keepsInvites = ({ features }: Member): boolean => features.includes('invites')

/**
 * The members with which to exchange statements about invites: the neighbours. fleetd 0.1 does not forward them, so
 * while it runs in the fleet the newer daemons also form a ring in the order of their ids.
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

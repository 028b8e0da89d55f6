import type { NodeId } from '../../protocol/index.ts'
import type { MemberLookup } from '../cluster/members/lookup.ts'

/** Those in whose place a host stands, one after the other: who launched it, who launched that one, and so on as far as members are listed. */
export function* predecessors(node: NodeId, members: Pick<MemberLookup, 'find'>): Iterable<NodeId> {
  const line = [node]
  for (let at = members.find(node)?.replaces?.node; at !== undefined && !line.includes(at); ) {
    yield at
    line.push(at)
    at = members.find(at)?.replaces?.node
  }
}

/**
 * Whose place in a plan's roster goes with this host, which the plan does not name: it was launched in that place, and a rollout would wait for it for ever. Undefined while somebody
 * else may be there: who only cannot be reached may be on its way under a permit, and nobody has named it.
 */
export function placeLeftBy(node: NodeId, roster: readonly NodeId[], members: MemberLookup): NodeId | undefined {
  if (roster.includes(node)) return undefined
  const isGone = (other: NodeId): boolean => ['left', undefined].includes(members.find(other)?.status)
  for (const at of predecessors(node, members)) {
    const others = members.all().filter(({ id, replaces }) => id !== node && replaces?.node === at)
    if (!isGone(at) || others.some(({ id }) => !isGone(id))) return undefined
    if (roster.includes(at)) return at
  }
  return undefined
}

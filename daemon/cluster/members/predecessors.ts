import type { NodeId } from '../../../protocol/index.ts'
import type { MemberLookup } from './lookup.ts'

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

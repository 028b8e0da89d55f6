import type { NodeId } from '../../../protocol/index.ts'
import { predecessors } from '../../../rollout/index.ts'
import type { MemberLookup } from './directory.ts'

/**
 * A replacement host inherits the roster entry of the host that it replaces. Returns the entry left vacant if the
 * replacement `node` is written off, so that a rollout does not wait for that entry forever. Returns undefined if
 * another host may still fill it, even an unreachable host, which may still hold a permit.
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

import type { NodeId } from '../../protocol/index.ts'
import { hasRoom, keptFailing, type ReplicaHost } from './assign.ts'

const byLoad = (a: ReplicaHost, b: ReplicaHost): number => a.load - b.load || (a.node < b.node ? -1 : 1)

/**
 * Moves as few replicas as it takes until no zone has two more than another zone with a free host. Replicas that do not
 * serve go first. Only an operator's plan does this, so that a zone that comes and goes does not keep replicas moving.
 */
export function spreadReplicas(assignment: readonly NodeId[], hosts: readonly ReplicaHost[]): NodeId[] {
  const nodes = new Set(assignment)
  const isFree = (host: ReplicaHost): boolean =>
    !nodes.has(host.node) && host.matches && host.state === 'up' && hasRoom(host) && !keptFailing(host)
  const free = Map.groupBy(hosts.filter(isFree).sort(byLoad), ({ zone }) => zone)
  const placed = Map.groupBy(
    hosts
      .filter(({ node }) => nodes.has(node))
      .sort((a, b) => Number(b.replica === 'serving') - Number(a.replica === 'serving') || byLoad(a, b)),
    ({ zone }) => zone,
  )
  const countIn = (zone: string): number => placed.get(zone)?.length ?? 0
  for (;;) {
    const [from] = [...placed.values()].sort((a, b) => b.length - a.length)
    const [to] = [...free.values()]
      .flatMap(left => left[0] ?? [])
      .sort((a, b) => countIn(a.zone) - countIn(b.zone) || byLoad(a, b))
    if (from === undefined || to === undefined || from.length - countIn(to.zone) < 2) return [...nodes].sort()
    nodes.delete(from.pop()!.node)
    nodes.add(free.get(to.zone)!.shift()!.node)
    placed.set(to.zone, [to, ...(placed.get(to.zone) ?? [])])
  }
}

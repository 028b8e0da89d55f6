import type { NodeId, Plan } from '../../protocol/index.ts'

const positions = new WeakMap<Plan['roster'], ReadonlyMap<NodeId, number>>()

/** Returns a node's position in a plan's roster, or -1. It caches an index, so it is fast for thousands of hosts. */
export function rosterIndex({ roster }: Pick<Plan, 'roster'>, node: NodeId): number {
  let known = positions.get(roster)
  if (known === undefined) {
    known = new Map(roster.map((each, index) => [each, index]))
    positions.set(roster, known)
  }
  return known.get(node) ?? -1
}

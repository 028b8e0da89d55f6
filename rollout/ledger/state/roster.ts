import type { NodeId, Plan } from '../../../protocol/index.ts'

const positions = new WeakMap<Plan['roster'], ReadonlyMap<NodeId, number>>()

/**
 * Returns a node's position in a plan's roster, or -1. Positions are cached, as a roster can have thousands of hosts.
 */
export function rosterIndex({ roster }: Pick<Plan, 'roster'>, node: NodeId): number {
  let known = positions.get(roster)
  if (known === undefined) {
    known = new Map(roster.map((each, index) => [each, index]))
    positions.set(roster, known)
  }
  return known.get(node) ?? -1
}

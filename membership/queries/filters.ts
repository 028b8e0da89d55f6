import type { NodeId, Query } from '../../protocol/index.ts'

export type Filters = Pick<Query, 'nodes' | 'tags' | 'groups' | 'zones'>

/** The properties of a node that query filters match. */
export interface FilterTarget {
  readonly id: NodeId
  readonly group: string
  readonly zone: string
  readonly tags: Readonly<Record<string, string>>
}

/**
 * True if the node passes every filter. An empty filter matches all nodes, and a missing tag is matched as an empty
 * value. `matches` tests a pattern against a whole value, and must use an engine that a hostile pattern cannot stall.
 */
export function passes(
  filters: Filters,
  node: FilterTarget,
  matches: (pattern: string, value: string) => boolean,
): boolean {
  const among = (list: readonly string[], value: string): boolean => list.length === 0 || list.includes(value)
  return (
    among(filters.nodes, node.id) &&
    among(filters.groups, node.group) &&
    among(filters.zones, node.zone) &&
    Object.entries(filters.tags).every(([tag, pattern]) =>
      matches(pattern, Object.hasOwn(node.tags, tag) ? node.tags[tag]! : ''),
    )
  )
}

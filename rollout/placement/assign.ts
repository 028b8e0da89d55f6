import type { NodeId } from '../../protocol/index.ts'

/** A host as one app's placement sees it. */
export interface ReplicaHost {
  readonly node: NodeId
  readonly zone: string
  /** It is in the group, can run the app, and has the tags and the name. */
  readonly matches: boolean
  /**
   * `down`: out of service, and expected back. `vacating`: drained or about to leave. `lost`: it has left, was written
   * off, or has been down for longer than `failover`.
   */
  readonly state: 'up' | 'down' | 'vacating' | 'lost'
  /** `serving`: the app runs there and passes its checks. */
  readonly replica: 'serving' | 'present' | 'none'
  /** How many other apps it has. */
  readonly load: number
  /** Its other apps leave too little memory for a replica. */
  readonly lacksMemory?: boolean
}

const REPLICA_RANK = { serving: 0, present: 1, none: 2 } as const

/**
 * The hosts that should run an app, given those that are assigned now. It moves nothing without need, spreads replicas
 * over zones, and prefers hosts with few apps. A replica that is to move stays assigned until the others serve, or
 * if there is nowhere for it to go. A `pinned` one has data, and stays for as long as its host matches. A host
 * that lacks memory gets no replica, and one that it has is to move.
 */
export function assignReplicas(
  { replicas, pinned }: { readonly replicas: number; readonly pinned: boolean },
  current: readonly NodeId[],
  hosts: readonly ReplicaHost[],
): { assignment: NodeId[]; outgoing: NodeId[] } {
  const assigned = hosts.filter(({ node }) => current.includes(node))
  const chosen: ReplicaHost[] = []
  const fillFrom = (pool: readonly ReplicaHost[]): void => {
    let left = pool.filter(host => host.matches && !chosen.includes(host))
    while (chosen.length < replicas && left.length > 0) {
      const best = bestOf(left, chosen)
      chosen.push(best)
      left = left.filter(host => host !== best)
    }
  }
  fillFrom(
    assigned.filter(({ state, lacksMemory }) => pinned || (!lacksMemory && (state === 'up' || state === 'down'))),
  )
  fillFrom(hosts.filter(({ state, lacksMemory }) => state === 'up' && !lacksMemory))
  fillFrom(assigned)
  const starting = pinned
    ? []
    : chosen.filter(({ state, replica }) => (state === 'up' || state === 'down') && replica !== 'serving')
  const outgoing = assigned
    .filter(host => !chosen.includes(host) && host.replica === 'serving' && host.state !== 'lost')
    .slice(0, starting.length)
  const ids = (some: readonly ReplicaHost[]): NodeId[] => some.map(({ node }) => node).sort()
  return { assignment: ids(chosen), outgoing: ids(outgoing) }
}

function bestOf(hosts: readonly ReplicaHost[], chosen: readonly ReplicaHost[]): ReplicaHost {
  const perZone = new Map<string, number>()
  for (const { zone } of chosen) perZone.set(zone, (perZone.get(zone) ?? 0) + 1)
  const compare = (a: ReplicaHost, b: ReplicaHost): number =>
    REPLICA_RANK[a.replica] - REPLICA_RANK[b.replica] ||
    Number(a.lacksMemory === true) - Number(b.lacksMemory === true) ||
    (perZone.get(a.zone) ?? 0) - (perZone.get(b.zone) ?? 0) ||
    a.load - b.load ||
    (a.node < b.node ? -1 : 1)
  return hosts.reduce((a, b) => (compare(a, b) <= 0 ? a : b))
}

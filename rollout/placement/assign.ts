import type { NodeId } from '../../protocol/index.ts'

/** A candidate host for one app's replicas. */
export interface ReplicaHost {
  readonly node: NodeId
  readonly zone: string
  /** Whether the host is in the group, can run the app, and matches the placement's tags and host names. */
  readonly matches: boolean
  /**
   * `down`: out of service, and expected back. `vacating`: drained or about to leave. `lost`: it has left, was written
   * off, or has been down for longer than `failover`.
   */
  readonly state: 'up' | 'down' | 'vacating' | 'lost'
  /** The state of the app's replica on this host. `serving`: it runs and passes its checks. */
  readonly replica: 'serving' | 'present' | 'none'
  /** Set if the host has data of the app: 0 for the oldest data, 1 for the next, and so on. */
  readonly dataRank?: number | undefined
  /** Set if a replica has kept failing on the host: 0 for the first such host, 1 for the next, and so on. */
  readonly failureRank?: number | undefined
  /** How many of the apps that share a volume with this one run on the host. */
  readonly partners?: number
  /** The number of other apps on the host. */
  readonly load: number
  /** Whether the host's other apps leave too little memory for a replica. */
  readonly lacksMemory?: boolean
  /** Whether another app on the host has a port that a replica needs. */
  readonly lacksPort?: boolean
  /** Whether the host has the maximum number of layers, not counting this app. */
  readonly atLayerLimit?: boolean
}

interface Wanted {
  readonly replicas: number
  readonly pinned: boolean
}

const REPLICA_RANK = { serving: 0, present: 1, none: 2 } as const
const LAST = Number.MAX_SAFE_INTEGER

export const hasRoom = ({ lacksMemory, lacksPort, atLayerLimit }: ReplicaHost): boolean =>
  !lacksMemory && !lacksPort && !atLayerLimit

export const keptFailing = ({ failureRank }: ReplicaHost): boolean => failureRank !== undefined

const mayStay = (host: ReplicaHost, pinned: boolean): boolean =>
  host.matches && (pinned || (hasRoom(host) && (host.state === 'up' || host.state === 'down')))

/** Whether all replicas can stay on their assigned hosts, so that `assignReplicas` would add no host. */
export const isSettled = ({ replicas, pinned }: Wanted, assigned: readonly ReplicaHost[]): boolean =>
  assigned.filter(host => mayStay(host, pinned)).length >= replicas

/**
 * Chooses the hosts that should run an app, given the current assignment. Minimizes moves, spreads replicas over zones,
 * and prefers hosts with few apps. A replica that must move stays on its old host until another host can take it and
 * the other replicas are serving. A `pinned` replica has local data, so it stays as long as its host matches the
 * placement, and hosts with older data come first. A host that lacks memory or a port, or is at the layer limit,
 * gets no new replica, and its existing replica is moved. A host on which a replica has kept failing comes last, but
 * keeps that replica until the others serve, because it may recover first.
 */
export function assignReplicas(
  { replicas, pinned }: Wanted,
  current: readonly NodeId[],
  hosts: readonly ReplicaHost[],
): { assignment: NodeId[]; outgoing: NodeId[] } {
  const isCurrent = new Set(current)
  const assigned = hosts.filter(({ node }) => isCurrent.has(node))
  const chosen: ReplicaHost[] = []
  const isChosen = new Set<ReplicaHost>()
  const perZone = new Map<string, number>()
  const compare = comparing(perZone, pinned)
  const fillFrom = (pool: readonly ReplicaHost[]): void => {
    if (chosen.length >= replicas) return
    // Sort each zone's hosts once. Picking a host never reorders the rest of its zone, so each pick only has to compare
    // the best host of each zone.
    const zones = byZone(pool.filter(host => host.matches && !isChosen.has(host)).sort((a, b) => compare(b, a)))
    while (chosen.length < replicas && zones.size > 0) {
      const best = [...zones.values()].map(left => left.at(-1)!).reduce((a, b) => (compare(a, b) <= 0 ? a : b))
      const left = zones.get(best.zone)!
      left.pop()
      if (left.length === 0) zones.delete(best.zone)
      chosen.push(best)
      isChosen.add(best)
      perZone.set(best.zone, (perZone.get(best.zone) ?? 0) + 1)
    }
  }
  fillFrom(assigned.filter(host => mayStay(host, pinned)))
  fillFrom(hosts.filter(host => host.state === 'up' && hasRoom(host)))
  fillFrom(assigned)
  const starting = pinned
    ? []
    : chosen.filter(({ state, replica }) => (state === 'up' || state === 'down') && replica !== 'serving')
  const outgoing = assigned
    .filter(host => !isChosen.has(host) && host.state !== 'lost')
    .filter(host => host.replica === 'serving' || (keptFailing(host) && mayStay(host, pinned)))
    .sort((a, b) => (a.failureRank ?? -1) - (b.failureRank ?? -1))
    .slice(0, starting.length)
  const ids = (some: readonly ReplicaHost[]): NodeId[] => some.map(({ node }) => node).sort()
  return { assignment: ids(chosen), outgoing: ids(outgoing) }
}

function byZone(hosts: readonly ReplicaHost[]): Map<string, ReplicaHost[]> {
  const zones = new Map<string, ReplicaHost[]>()
  for (const host of hosts) {
    if (!zones.has(host.zone)) zones.set(host.zone, [])
    zones.get(host.zone)!.push(host)
  }
  return zones
}

const byData = ({ dataRank: a = LAST }: ReplicaHost, { dataRank: b = LAST }: ReplicaHost): number => a - b

/** Orders hosts best first, given how many replicas each zone has. */
const comparing =
  (perZone: ReadonlyMap<string, number>, pinned: boolean) =>
  (a: ReplicaHost, b: ReplicaHost): number =>
    (pinned ? byData(a, b) : 0) ||
    Number(keptFailing(a)) - Number(keptFailing(b)) ||
    REPLICA_RANK[a.replica] - REPLICA_RANK[b.replica] ||
    (b.partners ?? 0) - (a.partners ?? 0) ||
    Number(hasRoom(b)) - Number(hasRoom(a)) ||
    (perZone.get(a.zone) ?? 0) - (perZone.get(b.zone) ?? 0) ||
    byData(a, b) ||
    a.load - b.load ||
    (a.node < b.node ? -1 : 1)

// Keeps an app with its data (invariant D1). Hosts report the data on their disks, and the ledger remembers it, so that
// it is still known when such a host is down or gone.
import { isPinned, type LayerData, type NodeId, type Plan, UNDEPLOY_VERSIONS } from '../../protocol/index.ts'
import { MAX_DATA_HOSTS } from '../ledger/apps/data.ts'
import { completed, isGone, lastCompleted } from '../ledger/apps/history.ts'
import type { App, DataHost, DataRecord, PlanLookup } from '../ledger/state/value.ts'

/**
 * What a host has on disk for an app. `restored`: files that the app did not write under this node, so an operator has
 * put them there, or the host has joined again under a new identity.
 */
export type LocalData = 'none' | 'own' | 'restored'

/** What a host last said about its data of an app. Null if the app runs there and has none. */
export interface DataReport {
  readonly node: NodeId
  readonly name: string
  readonly data: LayerData | null
}

/** The hosts of a group, under one placement of an app. */
export interface PlacedHosts {
  isPlaced(node: NodeId): boolean
  /** `gone`: it has left the group, was written off or is no longer listed. */
  stateOf(node: NodeId): 'present' | 'failed' | 'gone'
}

const mayMove = (plan: Plan | undefined): boolean => plan?.placement !== undefined || plan?.allowDataLoss === true

/**
 * Returns the hosts with an app's data. Voters commit the result, and everyone else computes it too, so that no decision
 * waits for that write.
 */
export function dataRecordOf(
  app: App,
  plans: PlanLookup,
  reports: readonly DataReport[],
  { isPlaced, stateOf }: PlacedHosts,
): DataRecord {
  const since = completed(app).filter(({ generation }) => generation > (app.data?.generation ?? 0))
  const isPurged = since.some(({ version }) => version.endsWith(`:${UNDEPLOY_VERSIONS.purge}`))
  const move = since.map(({ plan }) => plans(plan)?.body).findLast(mayMove)
  // The data of a host that a plan or a failover has taken the app from is outdated. A change of tags alone is no move,
  // even if it comes before the voters have recorded such a plan.
  const isOutdated = (node: NodeId): boolean =>
    (app.assignment !== null || move?.roster.includes(node) === false) && !isPlaced(node)
  const recorded = isPurged ? [] : (app.data?.hosts ?? [])
  const hosts = new Map(recorded.filter(({ node }) => !isOutdated(node)).map(host => [host.node, host]))
  const isDeployed = app.target !== null && !isGone(app)
  for (const { node, name, data } of isDeployed ? reports.toSorted(oldestFirst) : []) {
    if (data === null) hosts.delete(node)
    else if (hosts.has(node) || isPlaced(node)) hosts.set(node, { node, name, ...(data.hidden && { hidden: true }) })
  }
  return {
    generation: app.data === undefined || isPurged || move ? lastCompleted(app) : app.data.generation,
    hosts: withinLimit([...hosts.values()], stateOf),
  }
}

/** Drops no more hosts than the limit requires, since one that is gone may return: the newest of those, then others. */
function withinLimit(hosts: readonly DataHost[], stateOf: PlacedHosts['stateOf']): DataHost[] {
  const excess = hosts.length - MAX_DATA_HOSTS
  const dropped = excess > 0 ? hosts.filter(({ node }) => stateOf(node) === 'gone').slice(-excess) : []
  return hosts.filter(host => !dropped.includes(host)).slice(0, MAX_DATA_HOSTS)
}

const oldestFirst = (a: DataReport, b: DataReport): number =>
  (a.data?.since ?? 0) - (b.data?.since ?? 0) || (a.node < b.node ? -1 : 1)

/** Whether an app has a failover time only by default, and has since turned out to have data. */
export function shouldPin(app: App, plans: PlanLookup, { hosts }: DataRecord): boolean {
  if (app.placement === null || isPinned(app.placement) || hosts.every(({ hidden }) => hidden)) return false
  const deploy = completed(app)
    .flatMap(({ plan }) => plans(plan)?.body ?? [])
    .findLast(
      plan => plan.defaultFailover !== undefined || (plan.purpose === undefined && plan.image !== plan.previous),
    )
  return deploy?.defaultFailover === true
}

/** Whether no host with the app's data can run it, so that a new instance would stand in for those with the data. */
export const isDataOutOfUse = (holders: readonly DataHost[], { isPlaced, stateOf }: PlacedHosts): boolean =>
  holders.length > 0 && !holders.some(({ node }) => isPlaced(node) && stateOf(node) === 'present')

/**
 * Returns the hosts whose data a plan would leave behind. A new placement may give up an app's newer replicas, but not
 * its oldest, and none in exchange for a new one.
 */
export function dataLeftBehind(
  holders: readonly DataHost[],
  after: PlacedHosts,
  plan: { readonly addsHosts: boolean; readonly changesPlacement: boolean },
): readonly DataHost[] {
  if (plan.addsHosts && isDataOutOfUse(holders, after)) return holders
  const remaining = holders.filter(({ node }) => after.stateOf(node) !== 'gone')
  const dropped = plan.changesPlacement ? remaining.filter(({ node }) => !after.isPlaced(node)) : []
  return plan.addsHosts || dropped[0] === remaining[0] ? dropped : []
}

/** Says why a host must not install a pinned app: its own data is `missing`, or the app's data is `elsewhere`. */
export function reasonToAwaitData(
  holders: readonly DataHost[],
  hosts: PlacedHosts,
  { node, local }: { readonly node: NodeId; readonly local: LocalData },
): 'missing' | 'elsewhere' | undefined {
  if (holders.some(host => host.node === node)) return local === 'none' ? 'missing' : undefined
  return local !== 'restored' && isDataOutOfUse(holders, hosts) ? 'elsewhere' : undefined
}

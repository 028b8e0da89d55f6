// Decides when an app's data moves to another host, and to which. daemon/data/moves carries that out.
import { capabilitiesOf, isPinned, isReachable, type NodeId, type Plan } from '../../protocol/index.ts'
import { hasBit } from '../ledger/state/bits.ts'
import { appsOf } from '../ledger/state/read.ts'
import type { App } from '../ledger/state/value.ts'
import type { ListedMember } from '../members.ts'
import { assignReplicas, hasRoom, type ReplicaHost } from './assign.ts'
import { dataOf, type MembersView, placedHosts } from './data-hosts.ts'
import { type PlacementView, replicaHosts } from './hosts.ts'
import { volumePartners } from './volumes.ts'

type Placed = Pick<App, 'placement' | 'assignment'>

/** Whether the voters, and all hosts that get the group's plans, know about moves. */
export const groupMovesData = ({ value, members }: MembersView): boolean =>
  members
    .filter(({ id, group, status }) => value.voters.includes(id) || (group === value.group && status !== 'left'))
    .every(member => capabilitiesOf(member).movesData)

const runs = (member: ListedMember, app: string): boolean =>
  member.layers.some(({ layer, digest }) => layer === app && digest !== null)

/** The ledger may know that a host has installed an app before gossip does. */
function isInstalled({ plans }: MembersView, app: App, member: ListedMember): boolean {
  const roster = app.phase === 'done' ? plans?.(app.plan!)?.body.roster : undefined
  return runs(member, app.layer) || (roster?.includes(member.id) === true && hasBit(app.ok, roster.indexOf(member.id)))
}

/**
 * Pairs each host that a plan drops with a host that it adds. Undefined unless all known data can move. `hosts` run the
 * app once the plan is done.
 */
export function movesFor(view: MembersView, app: App, after: Placed, hosts: readonly ListedMember[]): Plan['moves'] {
  if (app.target === null || app.placement === null || after.placement === null || !groupMovesData(view))
    return undefined
  const [before, placed] = [placedHosts(view, app), placedHosts(view, after)]
  const isDropped = (node: NodeId): boolean => placed.stateOf(node) !== 'gone' && !placed.isPlaced(node)
  const withData = dataOf(view, app)
    .hosts.map(({ node }) => node)
    .filter(isDropped)
  const senders = view.members
    .filter(each => isReachable(each) && before.isPlaced(each.id) && isDropped(each.id) && isInstalled(view, app, each))
    .map(({ id }) => id)
  const added = hosts.filter(member => isReachable(member) && !runs(member, app.layer) && !before.isPlaced(member.id))
  if (withData.length > added.length || !withData.every(node => senders.includes(node))) return undefined
  // The other hosts may have data that they have not reported yet, or the app may write its first as it stops.
  const leaving = [...new Set([...withData, ...senders])].slice(0, added.length)
  return leaving.length === 0 ? undefined : leaving.map((from, at) => ({ from, to: added[at]!.id }))
}

/** Whether an app's replica leaves a host only together with its data. The voters move the others. */
export const movesWithData = (app: App, node: NodeId): boolean =>
  isPinned(app.placement) && app.assignment?.includes(node) === true

/** Whether the ledger knows of no other host with the data of a pinned app that has no `replicas`, and so cannot move it. */
export const hasOnlyCopy = ({ placement, assignment, data }: App, node: NodeId): boolean =>
  isPinned(placement) && assignment === null && data?.hosts.length === 1 && data.hosts[0]!.node === node

/** Chooses a host for apps that share their data and must leave `from`, as the voters would for the first of them. */
export function destinationFor(
  view: PlacementView,
  apps: readonly App[],
  from: NodeId,
  excluded: readonly NodeId[] = [],
): NodeId | undefined {
  const isAssigned = ({ placement, assignment }: App): boolean => placement !== null && !!assignment?.includes(from)
  const canMove = (node: NodeId): boolean =>
    view.members.every(each => each.id !== node || capabilitiesOf(each).movesData)
  if (!apps.every(isAssigned) || !view.value.voters.every(canMove)) return undefined
  const candidates = apps.map(app => replicaHosts(view, app, app.placement!))
  const isFree = (host: ReplicaHost, app: App): boolean =>
    host.matches &&
    host.state === 'up' &&
    host.replica === 'none' &&
    hasRoom(host) &&
    !app.assignment!.includes(host.node)
  const suits = (node: NodeId): boolean =>
    !excluded.includes(node) &&
    canMove(node) &&
    candidates.every((hosts, at) => hosts.some(host => host.node === node && isFree(host, apps[at]!)))
  const staying = apps[0]!.assignment!.filter(node => node !== from)
  // The replicas that stay count only for their zones.
  const hosts = candidates[0]!.flatMap(({ node, zone, ...host }): ReplicaHost[] => {
    if (staying.includes(node)) return [{ node, zone, matches: true, state: 'up', replica: 'serving', load: 0 }]
    return suits(node) ? [{ node, zone, ...host }] : []
  })
  const { assignment } = assignReplicas({ replicas: staying.length + 1, pinned: false }, staying, hosts)
  return assignment.find(node => !staying.includes(node))
}

/**
 * Returns the apps that fail over together with `app`, if their leases have expired and `node` is among the first
 * `turns` hosts that could take them. Of apps that share a volume, only the first by name has a failover.
 */
export function failoverOf(
  view: PlacementView,
  app: App,
  node: NodeId,
  turns: number,
): { readonly apps: string[]; readonly from: NodeId } | undefined {
  const from = app.lease?.expiredOn
  if (from === undefined || app.moves?.current !== undefined) return undefined
  const partners = volumePartners(view, app).filter(({ hosts, isUndeployed }) => hosts.includes(from) && !isUndeployed)
  const names = [app.layer, ...partners.map(partner => partner.app)].sort()
  const apps = names.map(name => appsOf(view.value).find(({ layer }) => layer === name)!)
  if (names[0] !== app.layer || !apps.every(each => each.placement?.fromSnapshot && each.lease?.expiredOn === from))
    return undefined
  for (const before: NodeId[] = []; before.length < turns;) {
    const next = destinationFor(view, apps, from, before)
    if (next === undefined || next === node) return next && { apps: names, from }
    before.push(next)
  }
  return undefined
}

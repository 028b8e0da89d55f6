// Decides when an app's data moves to another host, and to which. daemon/data/moves carries that out.
import { capabilitiesOf, isPinned, isReachable, type NodeId, type Plan } from '../../protocol/index.ts'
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

/**
 * Pairs each host whose data a plan would leave behind with a host that the plan adds. Undefined unless all of that data
 * can move. `hosts` run the app once the plan is done.
 */
export function movesFor(view: MembersView, app: App, after: Placed, hosts: readonly ListedMember[]): Plan['moves'] {
  if (app.target === null || app.placement === null || after.placement === null || !groupMovesData(view))
    return undefined
  const [before, placed] = [placedHosts(view, app), placedHosts(view, after)]
  const known = dataOf(view, app).hosts
  // An app may have data that its host has not reported yet, or write its first as it stops.
  const running = view.members.filter(
    ({ id, layers }) =>
      before.isPlaced(id) && layers.some(({ layer, state }) => layer === app.layer && state === 'running'),
  )
  const holders = (known.length > 0 ? known : running.filter(isReachable).map(({ id }) => ({ node: id }))).filter(
    ({ node }) => placed.stateOf(node) !== 'gone',
  )
  const leaving = holders.filter(({ node }) => !placed.isPlaced(node))
  const added = hosts.filter(member => isReachable(member) && !runs(member, app.layer) && !before.isPlaced(member.id))
  const canSend = (node: NodeId): boolean =>
    before.isPlaced(node) && view.members.some(each => each.id === node && isReachable(each) && runs(each, app.layer))
  if (leaving.length === 0 || leaving.length > added.length || !leaving.every(({ node }) => canSend(node)))
    return undefined
  return leaving.map(({ node }, at) => ({ from: node, to: added[at]!.id }))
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

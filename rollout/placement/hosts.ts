import { isDeepStrictEqual } from 'node:util'
import {
  capabilitiesOf,
  isPinned,
  LIMITS,
  layerLimitIn,
  type Millis,
  type NodeId,
  type Placement,
} from '../../protocol/index.ts'
import { isStopped } from '../ledger/apps/history.ts'
import { isWrittenOff } from '../ledger/rules/exclusions.ts'
import { appsOf } from '../ledger/state/read.ts'
import { coversHost } from '../ledger/state/state.ts'
import type { App, Permit } from '../ledger/state/value.ts'
import { GOING_DOWN, type ListedMember } from '../members.ts'
import { assignReplicas, isSettled, type ReplicaHost } from './assign.ts'
import { dataOf, type MembersView } from './data-hosts.ts'
import { matchesPlacement } from './match.ts'
import { lacksMemoryFor, lacksMemoryToDeploy } from './memory.ts'
import { portConflictFor, portConflictToDeploy } from './ports.ts'
import type { Requirements, RequirementsView } from './requirements.ts'
import { volumePartners } from './volumes.ts'

/** A group as one node sees it. */
export interface PlacementView extends RequirementsView, MembersView {
  readonly now: Millis
  /** The time since which this node has had a reliable view of which members are down. */
  readonly watchingSince: Millis
}

/** Every host that has a replica of an app or could get one. `release` is a release that is about to be deployed. */
export function replicaHosts(
  view: PlacementView,
  app: App,
  placement: Placement,
  release?: Requirements,
): ReplicaHost[] {
  const lacksMemory = release ? lacksMemoryToDeploy(view, app, release.memory) : lacksMemoryFor(view, app)
  const conflictOn = release ? portConflictToDeploy(view, app, release) : portConflictFor(view, app)
  const { layer, assignment } = app
  const { value, members } = view
  const assigned = new Set(assignment)
  const layerLimit = layerLimitIn(members).count
  const withData = [...dataOf(view, app).hosts.map(({ node }) => node), ...(view.restored ?? [])]
  const ranksOf = (node: NodeId): Pick<ReplicaHost, 'dataRank' | 'failureRank'> => ({
    dataRank: rankIn(withData, node),
    failureRank: rankIn(app.failedOn ?? [], node),
  })
  const otherApps = new Map<NodeId, string[]>()
  for (const other of appsOf(value))
    for (const node of other.assignment ?? []) otherApps.set(node, [...(otherApps.get(node) ?? []), other.layer])
  const hostPermits = new Map(
    value.permits
      .filter(coversHost)
      .reverse()
      .map(permit => [permit.node, permit]),
  )
  // Use permits to find the hosts that are updating the app, because health reports may not show an update in progress.
  const replacing = new Set(value.permits.flatMap(({ node, app }) => (app === layer ? [node] : [])))
  const partners = volumePartners(view, app, release)
  const listed = members
    .filter(({ id, group }) => group === value.group || assigned.has(id))
    .map((member): ReplicaHost => {
      const { id: node, zone, group, layers } = member
      const own = layers.find(status => status.layer === layer && status.digest !== null)
      const apps = [...layers.map(each => each.layer), ...(otherApps.get(node) ?? [])]
      const load = new Set(apps.filter(name => name !== layer)).size
      // If this replica is already assigned to the host, count only the layers that the host reports, not other
      // assigned apps. Otherwise two apps assigned to a host with room for one would each see it as full, and both
      // would move away.
      const taken = assigned.has(node) ? layers.length : load
      const isUp = own?.health === 'passing' && !GOING_DOWN.includes(own.state) && member.status !== 'failed'
      const isServing = isUp && !replacing.has(node) && (own.completed !== 'stopped' || isStopped(app))
      // Keep a stateful replica assigned to a host whose fleetd was downgraded. The replica still runs there and must
      // not also start elsewhere.
      const mayRun = capabilitiesOf(member).acceptsReleases || (isPinned(placement) && assigned.has(node))
      return {
        node,
        zone,
        state: stateOf(view, member, placement, hostPermits.get(node)),
        matches: group === value.group && mayRun && matchesPlacement(placement, view.labelsOf(member)),
        replica: isServing ? 'serving' : own === undefined ? 'none' : 'present',
        ...ranksOf(node),
        partners: member.status === 'alive' ? partners.filter(({ hosts }) => hosts.includes(node)).length : 0,
        load,
        atLayerLimit: taken >= layerLimit && !layers.some(each => each.layer === layer),
        lacksMemory: lacksMemory(member),
        lacksPort: conflictOn(member) !== undefined,
      }
    })
  const known = new Set(listed.map(({ node }) => node))
  const unlisted = [...assigned].filter(node => !known.has(node))
  // A host that is missing from the member list has no known name or tags. Assume that it still matches the placement
  // only if the placement's `tags` and `hosts` are unchanged.
  const before = (app.undeployedFrom ?? app).placement
  const matches = isDeepStrictEqual([before?.tags, before?.hosts], [placement.tags, placement.hosts])
  return [
    ...listed,
    ...unlisted.map((node): ReplicaHost => {
      const isLost = isWrittenOff(value, node) || isOverdue(view, view.watchingSince, placement)
      const state = isLost ? 'lost' : 'down'
      return { node, zone: '', matches, state, replica: 'none', ...ranksOf(node), load: 0 }
    }),
  ]
}

const rankIn = (nodes: readonly NodeId[], node: NodeId): number | undefined =>
  nodes.includes(node) ? nodes.indexOf(node) : undefined

const isOverdue = ({ now, watchingSince }: PlacementView, since: Millis, { failover }: Placement): boolean =>
  failover !== null && now - Math.max(since, watchingSince) >= failover

/** Classifies whether a member is available to run replicas. `whole` is the member's whole-host permit, if any. */
function stateOf(
  view: PlacementView,
  { id, status, since, drained, layers }: ListedMember,
  placement: Placement,
  whole: Permit | undefined,
): ReplicaHost['state'] {
  if (status === 'left' || isWrittenOff(view.value, id)) return 'lost'
  if (status !== 'alive' && status !== 'suspect') return isOverdue(view, since, placement) ? 'lost' : 'down'
  const handsOver = layers.some(({ surges, state }) => surges === true && state === 'draining')
  if (drained !== null || handsOver || whole?.kind === 'drain') return 'vacating'
  return status === 'alive' && whole === undefined ? 'up' : 'down'
}

function membersIn({ members }: PlacementView, nodes: readonly NodeId[]): ListedMember[] {
  const wanted = new Set(nodes)
  return members.filter(({ id }) => wanted.has(id))
}

/**
 * Like `replicaHosts`, but the host of a pinned replica, or of one that came with its data, always matches (D1). And
 * a program that has completed does not fail over, since another host would run it again.
 */
function votersView(view: PlacementView, app: App, placement: Placement): ReplicaHost[] {
  const completed = view.members
    .filter(({ layers }) => layers.some(({ layer, completed }) => layer === app.layer && completed === 'program'))
    .filter(({ id, status }) => status !== 'left' && !isWrittenOff(view.value, id))
    .map(({ id }) => id)
  const stays = ({ node }: ReplicaHost): boolean =>
    app.assignment?.includes(node) === true &&
    (isPinned(placement) || app.moves?.arrived.some(each => each.node === node) === true)
  return replicaHosts(view, app, placement)
    .map(host => (stays(host) ? { ...host, matches: true } : host))
    .map(host => (host.state === 'lost' && completed.includes(host.node) ? { ...host, state: 'down' } : host))
}

/**
 * Returns the hosts that should have an app's replicas, and those that keep theirs only until these serve. The replicas
 * on `unproven` hosts do not count as serving yet.
 */
export function wantedHosts(
  view: PlacementView,
  app: App,
  unproven: readonly NodeId[] = [],
): ReturnType<typeof assignReplicas> | undefined {
  const { placement, assignment: current } = app
  if (placement?.replicas == null || current === null || isStopped(app)) return undefined
  const wanted = { replicas: placement.replicas, pinned: isPinned(placement) }
  // Examine only the assigned hosts unless a replica needs a new host, because this runs twice a second.
  const own = votersView({ ...view, members: membersIn(view, current) }, app, placement)
  const hosts = (isSettled(wanted, own) ? own : votersView(view, app, placement)).map(
    (host): ReplicaHost =>
      host.replica === 'serving' && unproven.includes(host.node) ? { ...host, replica: 'present' } : host,
  )
  const { assignment, outgoing } = assignReplicas(wanted, current, hosts)
  // An exclusive app has to stop before it can start elsewhere.
  return { assignment, outgoing: placement.exclusive ? [] : outgoing }
}

/** Returns the new replica assignment that the voters should commit for an app, or undefined if it is unchanged. */
export function reassignment(view: PlacementView, app: App, unproven?: readonly NodeId[]): NodeId[] | undefined {
  const wanted = wantedHosts(view, app, unproven)
  const next = wanted && [...wanted.assignment, ...wanted.outgoing].sort()
  return next?.join() === app.assignment?.toSorted().join() ? undefined : next
}

/** Whether the voters would find another host for a node's replica, if the node were drained. */
export function canVacate(view: PlacementView, app: App, node: NodeId): boolean {
  const { placement, assignment } = app
  if (placement?.replicas == null || assignment === null || isStopped(app)) return false
  const wanted = { replicas: placement.replicas, pinned: isPinned(placement) }
  const hosts = votersView(view, app, placement).map(
    (host): ReplicaHost => (host.node === node ? { ...host, state: 'vacating' } : host),
  )
  return !assignReplicas(wanted, assignment, hosts).assignment.includes(node)
}

/**
 * If the app is short of hosts for its replicas, returns the hosts that are suitable but already have the maximum
 * number of layers.
 */
export function hostsAtLayerLimit(view: PlacementView, app: App): ListedMember[] {
  const { placement } = app
  if (placement?.replicas == null || !view.members.some(({ layers }) => layers.length >= LIMITS.listedLayers)) return []
  const usable = replicaHosts(view, app, placement).filter(({ matches, state }) => matches && state === 'up')
  const full = usable.filter(({ atLayerLimit }) => atLayerLimit).map(({ node }) => node)
  return usable.length - full.length >= placement.replicas ? [] : membersIn(view, full)
}

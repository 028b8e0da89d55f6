import { isDeepStrictEqual } from 'node:util'
import {
  FleetError,
  isPinned,
  isReachable,
  layerLimitIn,
  maximumOfLayers,
  type NodeId,
  type Placement,
  type Plan,
} from '../../../protocol/index.ts'
import {
  type App,
  areTogether,
  assignReplicas,
  dataLossOf,
  dataOf,
  groupMovesData,
  isPlaced,
  isStopped,
  isWrittenOff,
  keptFailing,
  type ListedMember,
  lacksMemoryToDeploy,
  MIN_LEASE_MS,
  movesFor,
  NO_REQUIREMENTS,
  needsAnything,
  obstacleToMove,
  type PlacementView,
  placedOn,
  portConflictToDeploy,
  type ReplicaHost,
  type Requirements,
  replicaHosts,
  spreadReplicas,
  type VolumePartner,
  volumePartners,
} from '../../../rollout/index.ts'
import { compileSelector } from '../apps/selector.ts'
import { compileSelectors } from '../host-labels.ts'
import { conflictsAmong, memoryRefusal, portRefusal } from './shortages.ts'

export interface PlacementDraft {
  /** The placement fields to put in the plan. Empty if the app keeps its placement and its hosts. */
  readonly change: Pick<Plan, 'placement' | 'assignment' | 'moves'>
  /** The members that run the app once the plan is done. */
  readonly hosts: ReadonlySet<NodeId>
  /** Set if the plan would leave data of the app behind, which needs the operator's consent. */
  readonly dataLoss?: FleetError | undefined
}

/** A release's requirements for the hosts that run it. */
export interface ReleaseNeeds extends Requirements {
  selects(tags: ListedMember['tags']): boolean
}

/**
 * Computes the hosts that a plan would run an app on. Throws `bad-input` for an invalid tag pattern, and `refused` for
 * a new placement that cannot be met. `asked` is the placement that a deploy or scale requests. If it is undefined, as
 * in a rollback, the app stays on its current hosts and neither memory nor ports are checked. `chosen` are the
 * only hosts that may get a replica. `moving` says which data follows the app to its new hosts.
 */
export async function draftPlacement(
  view: PlacementView,
  stored: App,
  asked: Placement | null | undefined,
  release?: ReleaseNeeds,
  chosen?: readonly NodeId[],
  moving: 'none' | 'pinned' | 'all' = 'none',
): Promise<PlacementDraft> {
  // Redeploy an undeployed app to its former hosts, which still have its data.
  const former = asked === null ? null : stored.undeployedFrom
  const app = former === null ? stored : { ...stored, assignment: former.assignment }
  const wanted = former === null ? asked : (asked ?? former.placement)
  if (wanted != null) await compileSelector(wanted.tags)
  await compileSelectors([wanted?.tags ?? [], app.placement?.tags ?? []])
  const need = asked === undefined ? NO_REQUIREMENTS : (release ?? NO_REQUIREMENTS)
  const partners = chosen === undefined ? volumePartners(view, app, need) : []
  const change = wanted === undefined ? {} : changeTo(view, app, wanted, { need, partners, chosen })
  const after =
    change.placement === undefined ? app : { placement: change.placement, assignment: change.assignment ?? null }
  const hosts = view.members.filter(
    member => member.group === view.value.group && isPlaced(after, member.id, view.labelsOf(member)),
  )
  if (asked != null && hosts.length === 0) assertNotStranded(view, app, after.assignment ?? [])
  const wantsMove = moving === 'all' || (moving === 'pinned' && isPinned(after.placement))
  const writesToHost = stored.target !== null && view.requirements?.of(stored.target.image).writesToHost
  const moves =
    wantsMove && !writesToHost && change.placement !== undefined ? movesFor(view, stored, after, hosts) : undefined
  const carried = (partner: VolumePartner): VolumePartner => ({
    ...partner,
    hosts: partner.hosts.map(node => moves?.find(({ from }) => from === node)?.to ?? node),
  })
  // The partners of a stack's release may move too, so `placeStack` checks them when all have their hosts.
  if (view.pending === undefined) assertBesidePartners(view, app.layer, placedOn(view, after), partners.map(carried))
  const isChecked = (member: ListedMember): boolean =>
    isReachable(member) && !isWrittenOff(view.value, member.id) && release?.selects(member.tags) === true
  if (needsAnything(need)) assertFits(view, app, need, hosts.filter(isChecked))
  const ids = new Set(hosts.map(({ id }) => id))
  if (moves !== undefined) return { change: { ...change, moves }, hosts: ids }
  const dataLoss = dataLossOf(view, stored, after, { hosts, changesPlacement: change.placement !== undefined })
  return { change, hosts: ids, ...(dataLoss && { dataLoss }) }
}

/** Throws `refused` if one of the members lacks a port or the memory for a release. */
function assertFits(view: PlacementView, app: App, need: Requirements, members: readonly ListedMember[]): void {
  const conflicts = conflictsAmong(members, portConflictToDeploy(view, app, need))
  if (conflicts.length > 0) throw portRefusal(app, conflicts)
  const full = members.filter(lacksMemoryToDeploy(view, app, need.memory))
  if (full.length > 0) throw memoryRefusal(view, app, need.memory, full)
}

/** Throws `refused` if an app would not run on the hosts of the apps that it shares a volume with. */
export function assertBesidePartners(
  { members }: PlacementView,
  app: string,
  hosts: readonly NodeId[],
  partners: readonly VolumePartner[],
): void {
  const apart = partners.find(partner => !areTogether(hosts, partner.hosts))
  if (apart === undefined) return
  const names = (nodes: readonly NodeId[]): string =>
    nodes.map(node => members.find(({ id }) => id === node)?.name ?? node).join(', ')
  const remedy = apart.isUndeployed
    ? `place ${app} with that data, or delete it with "fleetctl undeploy ${apart.app} --purge"`
    : 'give them the same placement'
  throw new FleetError(
    'refused',
    `${app} and ${apart.app} share a volume, but would run on different hosts (${names(hosts)}; ${names(apart.hosts)}); ${remedy}`,
  )
}

/** What decides an app's hosts besides its placement. */
interface Constraints {
  readonly need: Requirements
  readonly partners: readonly VolumePartner[]
  readonly chosen: readonly NodeId[] | undefined
}

/** Returns the hosts to keep an app on if possible. One that has no data yet follows the volumes that it mounts. */
function preferredHosts(
  view: PlacementView,
  app: App,
  current: readonly NodeId[],
  partners: readonly VolumePartner[],
): readonly NodeId[] {
  const theirs = [...new Set(partners.flatMap(({ hosts }) => hosts))]
  const stays = theirs.length === 0 || dataOf(view, app).hosts.length > 0
  if (stays) return current
  return current.length > 0 && areTogether(current, theirs) ? [...new Set([...current, ...theirs])] : theirs
}

const fallsShort = ({ lacksMemory, lacksPort }: ReplicaHost): boolean => lacksMemory === true || lacksPort === true

const withoutSuspicions = (view: PlacementView): PlacementView => ({
  ...view,
  members: view.members.map(member => (member.status === 'suspect' ? { ...member, status: 'alive' } : member)),
})

function changeTo(
  view: PlacementView,
  app: App,
  placement: Placement | null,
  constraints: Constraints,
): PlacementDraft['change'] {
  const { need, partners, chosen } = constraints
  const isSame = isDeepStrictEqual(placement, app.placement)
  if (placement === null) return isSame && app.undeployedFrom?.placement == null ? {} : { placement }
  const { replicas } = placement
  if (placement.exclusive) assertMayBeExclusive(view, placement)
  const perReplica = replicas === null ? NO_REQUIREMENTS : need
  // Exclude written-off hosts. A stateful replica moves off such a host only here, when an operator deploys or scales.
  const hosts = replicaHosts(view, app, placement, perReplica)
    .filter(({ node }) => !isWrittenOff(view.value, node))
    .map(host => (chosen?.includes(host.node) === false ? { ...host, matches: false } : host))
  const wanted = { replicas: replicas ?? 1, pinned: isPinned(placement) }
  // For an app's first assignment, start from the hosts that already run it, even if down, because they have its data.
  const current =
    app.assignment ??
    hosts.filter(({ replica, state }) => replica !== 'none' && state !== 'lost').map(({ node }) => node)
  const { assignment: kept } = assignReplicas(wanted, chosen ?? preferredHosts(view, app, current, partners), hosts)
  const maySpread = chosen === undefined && !wanted.pinned && partners.length === 0 && !obstacleToMove(view, app)
  const assignment = maySpread ? spreadReplicas(kept, hosts) : kept
  if (!isSame) assertEnoughMatch(view, placement, hosts)
  if (!isSame && assignment.length < wanted.replicas) {
    // Most suspicions are refuted within a second, which is no reason to refuse a deploy.
    if (view.members.some(({ status }) => status === 'suspect'))
      return changeTo(withoutSuspicions(view), app, placement, constraints)
    assertFits(
      view,
      app,
      need,
      membersAmong(view, hosts, host => host.state === 'up' && fallsShort(host)),
    )
    const atLimit = membersAmong(view, hosts, host => host.state === 'up' && host.atLayerLimit === true)
    throw atLimit.length > 0 ? layerLimitRefusal(view, app, atLimit) : tooFewInService(view, wanted.replicas, hosts)
  }
  // An app without replicas has an assignment only if a move has taken it out of its placement.
  if (replicas === null) return isSame && app.assignment === null ? {} : { placement }
  // If the placement is unchanged, a plan moves replicas only if they are pinned, to spread them, if a current host
  // lacks a port or the memory for the release or is being given up for its failures, or if other apps decide their
  // hosts. The voters make all other moves, except those of a stopped app.
  const follows = chosen !== undefined || partners.some(partner => !areTogether(current, partner.hosts))
  const isUnfit = (host: ReplicaHost): boolean => current.includes(host.node) && (fallsShort(host) || keptFailing(host))
  const movesNow =
    wanted.pinned || follows || isStopped(app) || assignment.join() !== kept.join() || hosts.some(isUnfit)
  return isSame && (!movesNow || assignment.join() === current.toSorted().join()) ? {} : { placement, assignment }
}

function assertMayBeExclusive(view: PlacementView, { replicas, failover }: Placement): void {
  const problem =
    replicas !== 1
      ? 'has one replica; it is exclusive because of placement.exclusive, or because it fails over to a snapshot'
      : failover !== null && failover < MIN_LEASE_MS
        ? `needs a failover time of at least ${MIN_LEASE_MS / 1000}s`
        : !groupMovesData(view) && 'needs a newer fleetd on every host of its group; see "fleetctl upgrade"'
  if (problem) throw new FleetError('refused', `an exclusive app ${problem}`)
}

const MAX_NAMED = 10

const refusal = ({ value: { group } }: PlacementView, problem: string): FleetError =>
  new FleetError('refused', `${problem}; see "fleetctl members --group ${group}"`)

/** Returns the members whose hosts match the placement and pass `test`. */
function membersAmong(
  { members }: PlacementView,
  hosts: readonly ReplicaHost[],
  test: (host: ReplicaHost) => boolean,
): ListedMember[] {
  const nodes = new Set(hosts.filter(host => host.matches && test(host)).map(({ node }) => node))
  return members.filter(({ id }) => nodes.has(id))
}

const countMatching = (hosts: readonly ReplicaHost[]): number =>
  hosts.filter(({ matches, state }) => matches && state !== 'lost').length

function assertEnoughMatch(view: PlacementView, placement: Placement, hosts: readonly ReplicaHost[]): void {
  const {
    value: { group },
    members,
  } = view
  const fail = (problem: string): never => {
    throw refusal(view, problem)
  }
  const names = new Set(
    members.filter(member => member.group === group && member.status !== 'left').map(({ name }) => name),
  )
  const unknown = placement.hosts.filter(name => !names.has(name))
  if (unknown.length > 0) fail(`placement.hosts: group ${group} has no host named ${unknown.join(', ')}`)
  const matching = countMatching(hosts)
  const tags = placement.tags.map(([key, pattern]) => `${key}=${pattern}`).join(', ')
  if (matching === 0) fail(`the placement${tags && ` (${tags})`} matches no host of group ${group} that can run apps`)
  const replicas = placement.replicas ?? 1
  if (matching < replicas)
    fail(
      `cannot place ${replicas} replicas: only ${matching} of group ${group}'s hosts match, and a host can run only one replica`,
    )
}

/** Throws `refused` if a replica is still waiting for a host that was revoked or removed from the member list. */
function assertNotStranded({ value, members }: PlacementView, { layer }: App, assignment: readonly NodeId[]): void {
  const gone = assignment.find(node => !isWrittenOff(value, node) && !members.some(({ id }) => id === node))
  if (gone === undefined) return
  throw new FleetError(
    'refused',
    `${layer} is assigned to a host that is no longer a member; if that host is gone for ever, run "fleetctl node write-off ${gone} --group ${value.group} --reason ...", and try again`,
  )
}

function layerLimitRefusal({ members }: PlacementView, { layer }: App, full: readonly ListedMember[]): FleetError {
  const names = full.slice(0, MAX_NAMED).map(({ name }) => name)
  return new FleetError(
    'refused',
    `cannot place ${layer} because these hosts already have ${maximumOfLayers(layerLimitIn(members))}: ${names.join(', ')}; undeploy or move another app, or add a host`,
  )
}

function tooFewInService(view: PlacementView, replicas: number, hosts: readonly ReplicaHost[]): FleetError {
  const absent = membersAmong(view, hosts, ({ state }) => state !== 'up').slice(0, MAX_NAMED)
  return refusal(
    view,
    `the app must run on ${replicas} of the ${countMatching(hosts)} matching hosts, but too many are out of service: ${absent.map(({ name }) => name).join(', ')}`,
  )
}

import { isDeepStrictEqual } from 'node:util'
import { FleetError, type NodeId, type Placement, type Plan } from '../../../protocol/index.ts'
import { type App, assignReplicas, isFenced, isPlaced, type ReplicaHost } from '../../../rollout/index.ts'
import { compileSelector } from '../apps/selector.ts'
import { compileSelectors } from '../host-labels.ts'
import { type PlacementView, replicaHosts } from './hosts.ts'

export interface PlacementDraft {
  /** The plan's fields. Empty if the app keeps its placement and its hosts. */
  readonly change: Pick<Plan, 'placement' | 'assignment'>
  /** The members that run the app once the plan is done. */
  readonly hosts: ReadonlySet<NodeId>
}

/**
 * Where a plan would put an app. Without `asked` it stays where it is. Throws `bad-input` for an unusable pattern, and
 * `refused` for a new placement that cannot be met.
 */
export async function draftPlacement(
  view: PlacementView,
  stored: App,
  asked: Placement | null | undefined,
): Promise<PlacementDraft> {
  // An undeployed app returns to where it ran, and so to its data.
  const former = asked === null ? null : stored.undeployedFrom
  const app = former === null ? stored : { ...stored, assignment: former.assignment }
  const wanted = former === null ? asked : (asked ?? former.placement)
  if (wanted != null) await compileSelector(wanted.tags)
  await compileSelectors([wanted?.tags ?? [], app.placement?.tags ?? []])
  const change = wanted === undefined ? {} : changeTo(view, app, wanted)
  const after =
    change.placement === undefined ? app : { placement: change.placement, assignment: change.assignment ?? null }
  const hosts = view.members.filter(
    member => member.group === view.value.group && isPlaced(after, member.id, view.labelsOf(member)),
  )
  return { change, hosts: new Set(hosts.map(({ id }) => id)) }
}

function changeTo(view: PlacementView, app: App, placement: Placement | null): PlacementDraft['change'] {
  const isSame = isDeepStrictEqual(placement, app.placement)
  if (placement === null) return isSame && app.undeployedFrom?.placement == null ? {} : { placement }
  // A replica with data leaves a host that was written off only here, when an operator deploys or scales.
  const hosts = replicaHosts(view, app, placement).filter(({ node }) => !isFenced(view.value, node))
  const { replicas, failover } = placement
  const wanted = { replicas: replicas ?? 1, pinned: failover === null }
  // An app that gets its first assignment has its data on the hosts that run it, even on one that is down.
  const current =
    app.assignment ??
    hosts.filter(({ replica, state }) => replica !== 'none' && state !== 'lost').map(({ node }) => node)
  const { assignment } = assignReplicas(wanted, current, hosts)
  if (!isSame) assertPossible(view, placement, hosts, assignment)
  if (replicas === null) return isSame ? {} : { placement }
  return isSame && (!wanted.pinned || assignment.join() === current.toSorted().join()) ? {} : { placement, assignment }
}

const MAX_NAMED = 10

function assertPossible(
  { value: { group }, members }: PlacementView,
  placement: Placement,
  hosts: readonly ReplicaHost[],
  assignment: readonly NodeId[],
): void {
  const fail = (problem: string): never => {
    throw new FleetError('refused', `${problem}; see "fleetctl members --group ${group}"`)
  }
  const names = new Set(
    members.filter(member => member.group === group && member.status !== 'left').map(({ name }) => name),
  )
  const unknown = placement.hosts.filter(name => !names.has(name))
  if (unknown.length > 0) fail(`placement.hosts: group ${group} has no host named ${unknown.join(', ')}`)
  const matching = hosts.filter(({ matches, state }) => matches && state !== 'lost').length
  const tags = placement.tags.map(([key, pattern]) => `${key}=${pattern}`).join(', ')
  if (matching === 0) fail(`the placement${tags && ` (${tags})`} matches no host of group ${group} that runs releases`)
  const replicas = placement.replicas ?? 1
  if (matching < replicas)
    fail(
      `cannot place ${replicas} replicas: only ${matching} of group ${group}'s hosts match, and each runs one at most`,
    )
  if (assignment.length >= replicas) return
  const absent = members
    .filter(({ id }) => hosts.some(({ node, matches, state }) => node === id && matches && state !== 'up'))
    .slice(0, MAX_NAMED)
  fail(
    `the placement needs ${replicas} of the ${matching} matching hosts, but too many are out of service: ${absent.map(({ name }) => name).join(', ')}`,
  )
}

import { isDeepStrictEqual } from 'node:util'
import type { MemberSnapshot } from '../../../membership/index.ts'
import { type Millis, type NodeId, type Placement, RUNS_RELEASES } from '../../../protocol/index.ts'
import {
  type App,
  appsOf,
  assignReplicas,
  coversHost,
  isFenced,
  matchesPlacement,
  type ReplicaHost,
} from '../../../rollout/index.ts'
import { GOING_DOWN } from '../../host/services/index.ts'
import { lacksMemoryFor, type MemoryView } from './memory.ts'

/** A group as one node sees it. */
export interface PlacementView extends MemoryView {
  readonly members: readonly MemberSnapshot[]
  readonly now: Millis
  /** Since when this node has been able to tell who is down. */
  readonly watchingSince: Millis
}

/** Every host that has a replica of an app or could get one. */
export function replicaHosts(
  view: PlacementView,
  app: App,
  placement: Placement,
  lacksMemory = lacksMemoryFor(view, app),
): ReplicaHost[] {
  const { layer, assignment } = app
  const { value, members } = view
  const others = appsOf(value).filter(other => other.layer !== layer)
  const listed = members
    .filter(({ id, group }) => group === value.group || assignment?.includes(id))
    .map((member): ReplicaHost => {
      const { id: node, zone, group, features, layers } = member
      const own = layers.find(status => status.layer === layer && status.digest !== null)
      const isServing = own?.health === 'passing' && !GOING_DOWN.includes(own.state) && member.status !== 'failed'
      const assigned = others.filter(other => other.assignment?.includes(node))
      // A downgraded daemon keeps its program running, so a replica with data must not start a second time elsewhere.
      const mayRun =
        features.includes(RUNS_RELEASES) || (placement.failover === null && assignment?.includes(node) === true)
      return {
        ...{ node, zone, state: stateOf(view, member, placement) },
        matches: group === value.group && mayRun && matchesPlacement(placement, view.labelsOf(member)),
        replica: isServing ? 'serving' : own === undefined ? 'none' : 'present',
        load: new Set([...layers, ...assigned].map(each => each.layer).filter(name => name !== layer)).size,
        lacksMemory: lacksMemory(member),
      }
    })
  const state = isOverdue(view, view.watchingSince, placement) ? 'lost' : 'down'
  const unlisted = (assignment ?? []).filter(node => !listed.some(host => host.node === node))
  // Their names and tags are forgotten, so they are known to match only what they were assigned under.
  const before = (app.undeployedFrom ?? app).placement
  const matches = isDeepStrictEqual([before?.tags, before?.hosts], [placement.tags, placement.hosts])
  return [
    ...listed,
    ...unlisted.map((node): ReplicaHost => ({ node, zone: '', matches, state, replica: 'none', load: 0 })),
  ]
}

const isOverdue = ({ now, watchingSince }: PlacementView, since: Millis, { failover }: Placement): boolean =>
  failover !== null && now - Math.max(since, watchingSince) >= failover

function stateOf(
  view: PlacementView,
  { id, status, since, drained, layers }: MemberSnapshot,
  placement: Placement,
): ReplicaHost['state'] {
  if (status === 'left' || isFenced(view.value, id)) return 'lost'
  if (status !== 'alive' && status !== 'suspect') return isOverdue(view, since, placement) ? 'lost' : 'down'
  const whole = view.value.permits.find(permit => permit.node === id && coversHost(permit))
  const handsOver = layers.some(({ surges, state }) => surges === true && state === 'draining')
  if (drained !== null || handsOver || whole?.kind === 'drain') return 'vacating'
  return status === 'alive' && whole === undefined ? 'up' : 'down'
}

/** The assignment that the voters should commit for an app, if it differs from the one that it has. */
export function reassignment(view: PlacementView, app: App): NodeId[] | undefined {
  const { placement, assignment: current } = app
  if (placement?.replicas == null || current === null) return undefined
  const wanted = { replicas: placement.replicas, pinned: placement.failover === null }
  const { assignment, outgoing } = assignReplicas(wanted, current, replicaHosts(view, app, placement))
  const next = [...assignment, ...outgoing].sort()
  return next.join() === current.toSorted().join() ? undefined : next
}

/** Whether the voters would find another host for a node's replica, if the node were drained. */
export function canVacate(view: PlacementView, app: App, node: NodeId): boolean {
  const { placement, assignment } = app
  if (placement?.replicas == null || assignment === null) return false
  const wanted = { replicas: placement.replicas, pinned: placement.failover === null }
  const hosts = replicaHosts(view, app, placement).map(
    (host): ReplicaHost => (host.node === node ? { ...host, state: 'vacating' } : host),
  )
  return !assignReplicas(wanted, assignment, hosts).assignment.includes(node)
}

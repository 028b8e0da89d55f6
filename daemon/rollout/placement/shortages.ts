// Tells an operator which hosts lack memory or a port for an app.
import { type AppView, FleetError, isReachable } from '../../../protocol/index.ts'
import {
  type App,
  blockingConflict,
  type ConflictLookup,
  claimOf,
  hasRoom,
  type ListedMember,
  memoryLeft,
  needOf,
  otherApps,
  type PlacementView,
  portConflictFor,
  type ReplicaHost,
  replicaHosts,
} from '../../../rollout/index.ts'

const MAX_NAMED = 10

const mebibytes = (bytes: number): string => `${Math.max(0, Math.floor(bytes / 2 ** 20))} MiB`

/** Builds the `refused` error for a release that needs more memory than the hosts in `full` have free. */
export function memoryRefusal(view: PlacementView, app: App, need: number, full: readonly ListedMember[]): FleetError {
  const others = otherApps(view, app)
  const hosts = full.slice(0, MAX_NAMED).map(member => {
    const users = others.filter(other => claimOf(view, other, member) > 0).map(({ layer }) => layer)
    const left = users.length === 0 ? '' : `, and ${mebibytes(memoryLeft(view, member, others))} left beside `
    return `${member.name} has ${mebibytes(member.memory ?? 0)}${left}${users.slice(0, MAX_NAMED).join(', ')}`
  })
  const more = full.length > MAX_NAMED ? [`${full.length - MAX_NAMED} more hosts have too little memory`] : []
  return new FleetError(
    'refused',
    `too little memory for ${app.layer}, which needs ${mebibytes(need)} on each host: ${[...hosts, ...more].join('; ')}; lower an app's run.resources.memory, change the placement, or add a host`,
  )
}

/**
 * Describes an app's memory shortage: a replica cannot start, or a host is overcommitted. Undefined if there is none.
 */
export function memoryShortage(view: PlacementView, app: App): AppView['memory'] {
  const needed = needOf(view, app)
  if (needed === 0) return undefined
  const others = otherApps(view, app)
  const described = (members: readonly ListedMember[]): { name: string; left: number }[] =>
    members
      .slice(0, MAX_NAMED)
      .map(member => ({ name: member.name, left: Math.max(0, memoryLeft(view, member, others)) }))
  const isOvercommitted = (member: ListedMember): boolean =>
    claimOf(view, app, member) > Math.max(0, memoryLeft(view, member, others))
  const overcommitted = described(view.members.filter(member => isReachable(member) && isOvercommitted(member)))
  const full = described(hostsPassedOver(view, app, ({ lacksMemory }) => lacksMemory))
  return full.length + overcommitted.length === 0 ? undefined : { needed, full, overcommitted }
}

type HostConflict = NonNullable<AppView['ports']>['taken'][number]

export const conflictsAmong = (members: readonly ListedMember[], conflictOn: ConflictLookup): HostConflict[] =>
  members.flatMap(member => {
    const conflict = conflictOn(member)
    return conflict === undefined ? [] : [{ name: member.name, ...conflict }]
  })

/** Builds the `refused` error for a release whose ports other apps have. */
export function portRefusal({ layer }: App, conflicts: readonly HostConflict[]): FleetError {
  const hosts = conflicts
    .slice(0, MAX_NAMED)
    .map(
      conflict =>
        `${conflict.name}: app ${conflict.app} already uses port ${conflict.port}${conflict.protocol === 'tcp' ? '' : `/${conflict.protocol}`}`,
    )
  const more = conflicts.length > MAX_NAMED ? [`${conflicts.length - MAX_NAMED} more hosts have a port in use`] : []
  return new FleetError(
    'refused',
    `cannot place ${layer}: ${[...hosts, ...more].join('; ')}; choose a different port, change the placement of one of the apps, or add a host`,
  )
}

/** Describes the ports that keep an app off a host, or from serving on one. Undefined if there are none. */
export function portShortage(view: PlacementView, app: App): AppView['ports'] {
  const passedOver = hostsPassedOver(view, app, ({ lacksPort }) => lacksPort)
  const taken = conflictsAmong(passedOver, portConflictFor(view, app)).slice(0, MAX_NAMED)
  const blocked = conflictsAmong(view.members.filter(isReachable), member => blockingConflict(view, app, member)).slice(
    0,
    MAX_NAMED,
  )
  return taken.length + blocked.length === 0 ? undefined : { taken, blocked }
}

/** If too few hosts have room for an app's replicas, returns the otherwise suitable hosts that pass `lacks`. */
function hostsPassedOver(
  view: PlacementView,
  app: App,
  lacks: (host: ReplicaHost) => boolean | undefined,
): ListedMember[] {
  const { placement, assignment } = app
  if (placement?.replicas == null || assignment === null) return []
  const usable = replicaHosts(view, app, placement).filter(({ matches, state }) => matches && state === 'up')
  const full = usable.filter(host => !hasRoom(host) && !assignment.includes(host.node))
  if (usable.length - full.length >= placement.replicas) return []
  const nodes = new Set(full.filter(lacks).map(({ node }) => node))
  return view.members.filter(({ id }) => nodes.has(id))
}

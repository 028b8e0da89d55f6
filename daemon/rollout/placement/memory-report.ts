// Tells an operator which hosts lack memory for an app.
import { type AppView, FleetError, isReachable } from '../../../protocol/index.ts'
import {
  type App,
  claimOf,
  type ListedMember,
  memoryLeft,
  needOf,
  otherApps,
  type PlacementView,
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
  const full = described(hostsPassedOver(view, app))
  return full.length + overcommitted.length === 0 ? undefined : { needed, full, overcommitted }
}

/** The hosts that would get a missing replica if they had the memory. */
function hostsPassedOver(view: PlacementView, app: App): ListedMember[] {
  const { placement, assignment } = app
  if (placement?.replicas == null || assignment === null) return []
  const usable = replicaHosts(view, app, placement).filter(({ matches, state }) => matches && state === 'up')
  const full = usable.filter(({ node, lacksMemory }) => lacksMemory && !assignment.includes(node))
  if (usable.length - full.length >= placement.replicas) return []
  const nodes = new Set(full.map(({ node }) => node))
  return view.members.filter(({ id }) => nodes.has(id))
}

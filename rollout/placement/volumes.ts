// Apps that mount the same volume must run on the same hosts, because a volume is a directory of one host.
import type { NodeId } from '../../protocol/index.ts'
import { isOver } from '../ledger/rules/stages.ts'
import type { App } from '../ledger/state/value.ts'
import type { MembersView } from './data-hosts.ts'
import { matchesPlacement } from './match.ts'
import { neededByReplica, otherApps, type Requirements, type RequirementsView } from './requirements.ts'

/** Another app that shares a volume with an app, directly or through a third. */
export interface VolumePartner {
  readonly app: string
  /** Empty if the app has no hosts yet, or runs on all of them. */
  readonly hosts: readonly NodeId[]
  readonly isUndeployed: boolean
}

/** Lists an app's partners. `release` is its next release, if it is getting one. */
export function volumePartners(
  view: RequirementsView & MembersView,
  app: App,
  release?: Requirements,
): VolumePartner[] {
  // An undeployed app's data is only for a new app to take over, such as the same service under another name.
  const releasesOf = (each: App): Requirements[] =>
    each.undeployedFrom === null || app.target === null ? neededByReplica(view, each) : []
  const volumesOf = (each: App): string[] =>
    [...releasesOf(each), view.pending?.get(each.layer)].flatMap(needs => needs?.volumes ?? [])
  const isMember = (node: NodeId): boolean => view.members.some(({ id, status }) => id === node && status !== 'left')
  const shared = new Set(release === undefined ? volumesOf(app) : release.volumes)
  if (shared.size === 0) return []
  const others = new Map(otherApps(view, app).map(other => [other, volumesOf(other)]))
  const partners: VolumePartner[] = []
  // A set's iterator also visits what is added meanwhile.
  for (const volume of shared)
    for (const [other, volumes] of others) {
      if (!volumes.includes(volume)) continue
      others.delete(other)
      for (const each of volumes) shared.add(each)
      const isUndeployed = other.undeployedFrom !== null
      const hosts = placedOn(view, other.undeployedFrom ?? other).filter(node => !isUndeployed || isMember(node))
      const isMoving = !isOver(other.phase) && (other.incoming?.length ?? 0) > 0
      partners.push({ app: other.layer, hosts: isMoving ? other.incoming! : hosts, isUndeployed })
    }
  return partners
}

/** Returns the hosts that a placement limits an app to, or none if it has no placement. */
export function placedOn(
  view: MembersView,
  { placement, assignment }: Pick<App, 'placement' | 'assignment'>,
): NodeId[] {
  if (assignment !== null || placement === null) return [...(assignment ?? [])]
  return view.members
    .filter(({ group, status }) => group === view.value.group && status !== 'left')
    .flatMap(member => (matchesPlacement(placement, view.labelsOf(member)) ? member.id : []))
}

/** Whether the app with fewer replicas has each of them beside one of the other's. */
export const areTogether = (a: readonly NodeId[], b: readonly NodeId[]): boolean =>
  a.every(node => b.includes(node)) || b.every(node => a.includes(node))

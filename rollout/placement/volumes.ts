// Apps that mount the same volume must run on the same hosts, because a volume is a directory of one host.
import type { NodeId } from '../../protocol/index.ts'
import type { App } from '../ledger/state/value.ts'
import { neededByReplica, otherApps, type Requirements, type RequirementsView } from './requirements.ts'

/** Another app that shares a volume with an app, directly or through a third. */
export interface VolumePartner {
  readonly app: string
  readonly hosts: readonly NodeId[]
}

/** Lists the partners that have hosts assigned. `release` is the app's next release. */
export function volumePartners(view: RequirementsView, app: App, release: Requirements): VolumePartner[] {
  const shared = new Set(release.volumes)
  if (shared.size === 0) return []
  const volumesOf = (other: App): string[] =>
    [...neededByReplica(view, other), view.pending?.get(other.layer)].flatMap(needs => needs?.volumes ?? [])
  const others = new Map(otherApps(view, app).map(other => [other, volumesOf(other)]))
  const partners: VolumePartner[] = []
  // A set's iterator also visits what is added meanwhile.
  for (const volume of shared)
    for (const [other, volumes] of others) {
      if (!volumes.includes(volume)) continue
      others.delete(other)
      for (const each of volumes) shared.add(each)
      const hosts = (other.undeployedFrom ?? other).assignment ?? []
      if (hosts.length > 0) partners.push({ app: other.layer, hosts })
    }
  return partners
}

/** Whether the app with fewer replicas has each of them beside one of the other's. */
export const areTogether = (a: readonly NodeId[], b: readonly NodeId[]): boolean =>
  a.every(node => b.includes(node)) || b.every(node => a.includes(node))

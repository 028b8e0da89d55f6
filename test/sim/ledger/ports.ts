import type { Digest } from '../../../protocol/index.ts'
import { imagesOf, versionOf } from './fleet.ts'
import type { World } from './types.ts'

/** Returns the host port of a release. All apps use the same two, and change theirs with every third version. */
export function portOf({ schedule }: World, image: Digest | null | undefined): number | undefined {
  if (!schedule.sharesPorts || image == null) return undefined
  const isRelease = schedule.apps.some(app => app.isRelease && imagesOf(app.name).includes(image))
  return isRelease ? (versionOf(image) % 3 === 0 ? 81 : 80) : undefined
}

import type { Digest } from '../../../protocol/index.ts'
import { imagesOf, versionOf } from './fleet.ts'
import type { Host, World } from './types.ts'

// Memory capacities of hosts and memory limits of releases. Simulated operators deploy without checking these, so hosts
// get overcommitted.

/** Host memory in arbitrary units. The smallest host fits one small release; the largest fits two large releases. */
const HOST_SIZES = [3, 5, 6, 2, 4]

export const memoryOf = ({ schedule, all }: World, host: Host): number | undefined =>
  schedule.limitsMemory ? HOST_SIZES[all.indexOf(host) % HOST_SIZES.length] : undefined

export function limitOf({ schedule }: World, image: Digest | null | undefined): number {
  if (!schedule.limitsMemory || image == null) return 0
  const isRelease = schedule.apps.some(app => app.isRelease && imagesOf(app.name).includes(image))
  return isRelease ? 2 + (versionOf(image) % 2) : 0
}

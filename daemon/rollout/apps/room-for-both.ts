import type { Release } from '../../../protocol/index.ts'
import { size } from '../../../protocol/input/size.ts'
import { memoryLimitOf } from '../placement/requirements.ts'

/**
 * Returns an error message if the host lacks the memory to run a release beside the one that it replaces. `running`
 * holds the releases of all the host's apps, including that one.
 */
export function lackOfRoom(release: Release, running: readonly Release[], hostMemory: number): string | undefined {
  const needed = memoryLimitOf(release)
  const left = running.reduce((left, each) => left - memoryLimitOf(each), hostMemory)
  if (needed === 0 || needed <= left) return undefined
  return `with "order: start-first", the new instance needs ${size(needed)} of memory beside the old one, but the host has only ${size(Math.max(0, left))} left; lower run.resources.memory, or set "order: stop-first"`
}

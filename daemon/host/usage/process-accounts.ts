// Adds up what a family of processes uses, where no cgroup does that.
import { mapInTurns } from '../../base/turns.ts'
import type { ProcessInfo } from '../drivers/index.ts'
import { readText } from './cgroup.ts'

/** The unit of the times in /proc, on every architecture that Node runs on. */
const TICKS_PER_SECOND = 100

type Times = Pick<ProcessInfo, 'pid' | 'startTime' | 'parent' | 'ownTicks' | 'childTicks'>

/**
 * The processor time that a family has used between two readings. A process that ends hands its time to the parent that
 * waits for it, so children that live between the readings count too, and what was counted earlier is taken off.
 */
export function cpuSecondsBetween(before: ReadonlyMap<number, Times>, after: ReadonlyMap<number, Times>): number {
  const remains = ({ pid, startTime }: Times): boolean => after.get(pid)?.startTime === startTime
  const counted = new Map<number, number>()
  for (const ended of before.values()) {
    if (remains(ended)) continue
    let heir = before.get(ended.parent)
    for (let depth = 0; heir !== undefined && !remains(heir) && depth < before.size; depth++)
      heir = before.get(heir.parent)
    if (heir !== undefined) counted.set(heir.pid, (counted.get(heir.pid) ?? 0) + ended.ownTicks + ended.childTicks)
  }
  let ticks = 0
  for (const { pid, startTime, ownTicks, childTicks } of after.values()) {
    const earlier = before.get(pid)?.startTime === startTime ? before.get(pid) : undefined
    ticks += ownTicks - (earlier?.ownTicks ?? 0)
    ticks += Math.max(0, childTicks - (earlier?.childTicks ?? 0) - (counted.get(pid) ?? 0))
  }
  return ticks / TICKS_PER_SECOND
}

/**
 * The resident memory of a family. Workers map the same code and shared buffers, so only the largest such part counts.
 * The exact shares, in smaps_rollup, would cost a walk through every page table.
 */
export async function residentBytes(pids: Iterable<number>): Promise<number> {
  let [own, shared] = [0, 0]
  await mapInTurns(pids, pid => {
    const [, anonymous = 0, files = 0, segments = 0] =
      /^RssAnon:\s*(\d+) kB\nRssFile:\s*(\d+) kB\nRssShmem:\s*(\d+)/m
        .exec(readText(`/proc/${pid}/status`))
        ?.map(Number) ?? []
    own += anonymous
    shared = Math.max(shared, files + segments)
  })
  return 1024 * (own + shared)
}

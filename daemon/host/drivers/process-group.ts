import type { ProcessIdentity } from '../../base/state/index.ts'
import { hasVariable, listProcesses, processInfo, sendSignal } from './process-table.ts'

/**
 * Signals every process of the group that `leader` leads or led. The number of a group that still has members is given to no
 * new process (POSIX fork): where it now belongs to somebody else, the group is empty and nothing is signalled.
 */
export async function signalGroup(leader: ProcessIdentity, signal: NodeJS.Signals): Promise<void> {
  const holder = processInfo(leader.pid)
  if (holder === undefined || holder.startTime === leader.startTime) sendSignal(-leader.pid, signal)
}

/** The group leader in whose environment `name` is `value`, the oldest where there are several. */
export async function findByEnvironment(name: string, value: string): Promise<ProcessIdentity | undefined> {
  let oldest: ProcessIdentity | undefined
  for (const pid of listProcesses()) {
    const info = processInfo(pid)
    if (info === undefined || info.hasEnded || info.group !== pid || !(await hasVariable(pid, name, value))) continue
    if (oldest === undefined || Number(info.startTime) < Number(oldest.startTime))
      oldest = { pid, startTime: info.startTime }
  }
  return oldest
}

import type { ProcessIdentity } from '../../../base/state/index.ts'
import { hasVariable, listProcesses, processInfo, sendSignal } from './process-table.ts'

/**
 * Signals the process group of `leader`, even if the leader has exited. Does nothing if the leader's pid has been
 * reused, because POSIX allows reuse only after the group has become empty.
 */
export async function signalGroup(leader: ProcessIdentity, signal: NodeJS.Signals): Promise<void> {
  const holder = processInfo(leader.pid)
  if (holder === undefined || holder.startTime === leader.startTime) sendSignal(-leader.pid, signal)
}

/** Finds the oldest process group leader with `name=value` in its environment. `accepts` narrows the search. */
export async function findByEnvironment(
  name: string,
  value: string,
  accepts?: (pid: number) => Promise<boolean>,
): Promise<ProcessIdentity | undefined> {
  let oldest: ProcessIdentity | undefined
  for (const pid of listProcesses()) {
    const info = processInfo(pid)
    if (info === undefined || info.hasEnded || info.group !== pid || !(await hasVariable(pid, name, value))) continue
    if (accepts !== undefined && !(await accepts(pid))) continue
    if (oldest === undefined || Number(info.startTime) < Number(oldest.startTime))
      oldest = { pid, startTime: info.startTime }
  }
  return oldest
}

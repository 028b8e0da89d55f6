import type { ProcessIdentity } from '../../../base/state/index.ts'
import { hasVariable, listProcesses, processInfo, sendSignal, userOf } from './process-table.ts'

/**
 * Signals the process group of `leader`, even if the leader has exited. Does nothing if the leader's pid has been
 * reused: POSIX allows that only once the group is empty.
 */
export async function signalGroup(leader: ProcessIdentity, signal: NodeJS.Signals): Promise<void> {
  const holder = processInfo(leader.pid)
  if (holder === undefined || holder.startTime === leader.startTime) sendSignal(-leader.pid, signal)
}

/** Finds the oldest process group leader whose environment has `name=value`, among those of `uid` if given. */
export async function findByEnvironment(
  name: string,
  value: string,
  uid?: number,
): Promise<ProcessIdentity | undefined> {
  let oldest: ProcessIdentity | undefined
  for (const pid of listProcesses()) {
    const info = processInfo(pid)
    if (info === undefined || info.hasEnded || info.group !== pid || !(await hasVariable(pid, name, value))) continue
    if (uid !== undefined && (await userOf(pid)) !== uid) continue
    if (oldest === undefined || Number(info.startTime) < Number(oldest.startTime))
      oldest = { pid, startTime: info.startTime }
  }
  return oldest
}

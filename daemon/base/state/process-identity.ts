import { readFileSync } from 'node:fs'
import { readFile } from 'node:fs/promises'
import { isOutOfDescriptors } from '../descriptors.ts'

/** Identifies a process by pid and start time, because pids are reused. */
export interface ProcessIdentity {
  readonly pid: number
  /** Start time in clock ticks since boot: field 22 of /proc/PID/stat, proc(5). */
  readonly startTime: string
}

/** Looks up a process. Returns undefined if it is gone or a zombie, and rejects if file descriptors have run out. */
export async function identify(pid: number): Promise<ProcessIdentity | undefined> {
  try {
    // Read synchronously: /proc is served from memory, so this is ten times faster than using the thread pool.
    const stat = readFileSync(`/proc/${pid}/stat`, 'utf8')
    // The command's name, in parentheses, may hold spaces and parentheses itself.
    const fields = stat.slice(stat.lastIndexOf(')') + 2).split(' ')
    if (fields[0] === 'Z' || fields[0] === 'X') return undefined
    return { pid, startTime: fields[19]! }
  } catch (error) {
    if (isOutOfDescriptors(error)) throw error
    return undefined
  }
}

/** Whether the process still runs. Returns true if the check fails, so that callers do not start a duplicate. */
export const isAlive = ({ pid, startTime }: ProcessIdentity): Promise<boolean> =>
  identify(pid).then(
    found => found?.startTime === startTime,
    () => true,
  )

/** The kernel's random id for this boot (random(4)). Empty if the system has none. */
export const bootId = async (): Promise<string> =>
  (await readFile('/proc/sys/kernel/random/boot_id', 'utf8').catch(() => '')).trim()

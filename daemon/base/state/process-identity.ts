import { readFileSync } from 'node:fs'
import { readFile } from 'node:fs/promises'
import { isOutOfDescriptors } from '../descriptors.ts'

/** Identifies a process by pid and start time, because pids are reused. */
export interface ProcessIdentity {
  readonly pid: number
  /** Start time in clock ticks since boot: field 22 of /proc/PID/stat, proc(5). */
  readonly startTime: string
}

/** Undefined when there is no such process, or it is a zombie. Rejects if descriptors have run out. */
export async function identify(pid: number): Promise<ProcessIdentity | undefined> {
  try {
    // The kernel answers from memory, in a tenth of the time that the thread pool would take.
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

/** In doubt a process is alive: taking it for dead would start a second one. */
export const isAlive = ({ pid, startTime }: ProcessIdentity): Promise<boolean> =>
  identify(pid).then(
    found => found?.startTime === startTime,
    () => true,
  )

/** The kernel's random id for this boot (random(4)). Empty if the system has none. */
export const bootId = async (): Promise<string> =>
  (await readFile('/proc/sys/kernel/random/boot_id', 'utf8').catch(() => '')).trim()

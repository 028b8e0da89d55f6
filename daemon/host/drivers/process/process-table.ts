import { readdirSync, readFileSync } from 'node:fs'
import { readFile, stat } from 'node:fs/promises'
import type { ProcessIdentity } from '../../../base/state/index.ts'

/** Fields of /proc/PID/stat, proc(5). */
export interface ProcessInfo extends ProcessIdentity {
  readonly name: string
  readonly parent: number
  readonly group: number
  readonly session: number
  /** True for a zombie whose threads have all ended. In a container without an init, it may never be reaped. */
  readonly hasEnded: boolean
  /** The processor time of the process, and of the children that it has waited for, in clock ticks. */
  readonly ownTicks: number
  readonly childTicks: number
}

export const listProcesses = (): number[] => readdirSync('/proc').map(Number).filter(Number.isInteger)

/** Reads /proc/PID/stat. The kernel answers from memory, so a synchronous read is ten times as fast as an async one. */
export function processInfo(pid: number): ProcessInfo | undefined {
  let line: string
  try {
    line = readFileSync(`/proc/${pid}/stat`, 'utf8')
  } catch {
    return undefined
  }
  // The name may hold spaces and parentheses itself.
  const nameEnd = line.lastIndexOf(')')
  const fields = line.slice(nameEnd + 2).split(' ')
  return {
    pid,
    name: line.slice(line.indexOf('(') + 1, nameEnd),
    hasEnded: (fields[0] === 'Z' || fields[0] === 'X') && Number(fields[17]) <= 1,
    parent: Number(fields[1]),
    group: Number(fields[2]),
    session: Number(fields[3]),
    ownTicks: Number(fields[11]) + Number(fields[12]),
    childTicks: Number(fields[13]) + Number(fields[14]),
    startTime: fields[19]!,
  }
}

/** Reads a file in /proc/PID. Returns '' if the process is gone or belongs to another user. */
export const procFile = (pid: number, name: string): Promise<string> =>
  readFile(`/proc/${pid}/${name}`, 'latin1').catch(() => '')

/**
 * Returns a process's real uid. An unprivileged process can change the apparent owner of its /proc files, but not this
 * uid.
 */
export const userOf = async (pid: number): Promise<number> =>
  Number(/^Uid:\s*(\d+)/m.exec(await procFile(pid, 'status'))?.[1])

export const hasVariable = async (pid: number, name: string, value: string): Promise<boolean> =>
  `\0${await procFile(pid, 'environ')}`.includes(`\0${name}=${value}\0`)

/**
 * Whether a link in /proc/PID, such as `fd/1`, leads to the file that the daemon sees at `path`. The link's text is no
 * proof, because a process in another mount namespace can have a different file at the same path.
 */
export async function leadsTo(pid: number, link: string, path: string): Promise<boolean> {
  try {
    const theirs = await stat(`/proc/${pid}/${link}`, { bigint: true })
    const ours = await stat(path, { bigint: true })
    return theirs.dev === ours.dev && theirs.ino === ours.ino
  } catch {
    return false
  }
}

/**
 * Signals a process, or a process group if `target` is negative. Returns false if the target no longer exists or
 * permission is denied.
 */
export function sendSignal(target: number, signal: NodeJS.Signals | 0): boolean {
  try {
    return process.kill(target, signal)
  } catch {
    return false
  }
}

// fleetd.pid holds only the pid, so that `kill $(cat fleetd.pid)` works. Pids are reused, so fleetd.start holds the pid
// and the start time of the process. fleetd 0.1 wrote both numbers to fleetd.pid, and ignores fleetd.start.
import { readFile, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { identify, isAlive } from './process-identity.ts'

export const pidFileOf = (directory: string): string => join(directory, 'fleetd.pid')
const startFileOf = (directory: string): string => join(directory, 'fleetd.start')

export async function writePidFile(directory: string): Promise<void> {
  const self = await identify(process.pid)
  await writeFile(startFileOf(directory), `${process.pid} ${self?.startTime ?? ''}\n`, { mode: 0o600 })
  await writeFile(pidFileOf(directory), `${process.pid}\n`, { mode: 0o600 })
}

/** Removes the pid files. Errors are ignored, because a leftover file is recognised as stale. */
export async function removePidFile(directory: string): Promise<void> {
  for (const file of [pidFileOf(directory), startFileOf(directory)])
    await rm(file, { force: true }).catch(() => undefined)
}

/** The pid of the daemon that wrote the pid file. Undefined if the file is missing, or that process has ended. */
export async function readLivePid(directory: string): Promise<number | undefined> {
  const named = await fieldsOf(pidFileOf(directory))
  const [pid, startTime = ''] = named.length > 1 ? named : await fieldsOf(startFileOf(directory))
  return pid === named[0] && (await isAlive({ pid: Number(pid), startTime })) ? Number(pid) : undefined
}

const fieldsOf = async (file: string): Promise<string[]> =>
  (await readFile(file, 'latin1').catch(() => '')).trim().split(' ')

// Reads CPU time from cgroups, which count in nanoseconds and include threads and child processes that have exited.
import { chmodSync, mkdirSync, readdirSync, readFileSync, rmdirSync } from 'node:fs'
import { join } from 'node:path'
import { eventually } from '../../test/support/wait.ts'

const APPS = 'apps'

/** Creates the parent cgroup for one run, under this process's cgroup, and returns its directory. */
export function createCgroups(): string {
  const mount = /^\S+ (\S+) cgroup2 /m.exec(readFileSync('/proc/mounts', 'utf8'))?.[1]
  const own = /^0::(.*)$/m.exec(readFileSync('/proc/self/cgroup', 'utf8'))?.[1]
  if (mount === undefined || own === undefined)
    throw new Error('cannot count processor time: no cgroup2 file system is mounted')
  const parent = join(mount, own, `fleetd-bench-${process.pid}`)
  mkdirSync(join(parent, APPS), { recursive: true })
  // An unprivileged app needs write access to both cgroup.procs files to move itself into the apps cgroup.
  for (const dir of [parent, join(parent, APPS)]) chmodSync(join(dir, 'cgroup.procs'), 0o666)
  return parent
}

export async function removeCgroups(parent: string): Promise<void> {
  await eventually(`the processes in ${parent} to exit`, () =>
    readFileSync(join(parent, 'cgroup.events'), 'utf8').includes('populated 0'),
  )
  for (const entry of readdirSync(parent, { withFileTypes: true }))
    if (entry.isDirectory()) rmdirSync(join(parent, entry.name))
  rmdirSync(parent)
}

/** A shell command that moves its shell into a cgroup. */
export const enter = (cgroup: string): string => `echo 0 >'${cgroup}/cgroup.procs'`

/** Returns the separate cgroup for apps, which keeps their CPU time out of the agents' figures. */
export const appCgroup = (parent: string): string => join(parent, APPS)

export function cgroupCpuSeconds(cgroup: string): number {
  return Number(/^usage_usec (\d+)$/m.exec(readFileSync(join(cgroup, 'cpu.stat'), 'utf8'))![1]) / 1e6
}

import { mkdirSync } from 'node:fs'
import { join } from 'node:path'
import { cgroupCpuSeconds, enter } from './cgroups.ts'

/** A cgroup and a pid namespace. Both kinds of agent scan /proc, and must not pay for the other hosts' processes. */
export interface Host {
  /** What the host's agent is put behind. Killing that process kills everything on the host. */
  readonly within: readonly string[]
  /** Of the agent and all its helpers so far. */
  cpuSeconds(): number
}

export function createHost(cgroups: string, name: string): Host {
  const cgroup = join(cgroups, name)
  mkdirSync(cgroup)
  return { within: inOwnProcessTable(enter(cgroup)), cpuSeconds: () => cgroupCpuSeconds(cgroup) }
}

/** Runs a command in a new pid namespace, after the shell command `prepare`. The shell stays, to reap orphans. */
export function inOwnProcessTable(prepare: string): string[] {
  return ['unshare', '--pid', '--kill-child', '--mount-proc', 'sh', '-c', `${prepare} && "$@"; exit $?`, 'sh']
}

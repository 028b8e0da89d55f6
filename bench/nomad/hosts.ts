import { mkdirSync } from 'node:fs'
import { join } from 'node:path'
import { cgroupCpuSeconds, enter } from './cgroups.ts'

/**
 * A simulated host: a cgroup and a pid namespace. Both fleetd and Nomad scan /proc, so seeing the other hosts'
 * processes would inflate their CPU time.
 */
export interface Host {
  /** The command prefix that runs an agent on this host. Killing the resulting process kills the whole host. */
  readonly within: readonly string[]
  /** Returns the CPU time used so far by the agent and its helper processes. */
  cpuSeconds(): number
}

export function createHost(cgroups: string, name: string): Host {
  const cgroup = join(cgroups, name)
  mkdirSync(cgroup)
  return { within: inOwnProcessTable(enter(cgroup)), cpuSeconds: () => cgroupCpuSeconds(cgroup) }
}

/**
 * Returns a command prefix that starts a shell in a new pid namespace. The shell runs `prepare` and then the command,
 * and stays alive as pid 1 to reap orphans.
 */
export function inOwnProcessTable(prepare: string): string[] {
  return ['unshare', '--pid', '--kill-child', '--mount-proc', 'sh', '-c', `${prepare} && "$@"; exit $?`, 'sh']
}

// Reads the kernel's accounts of a cgroup, version 1 or 2.
import { existsSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { CGROUPS } from '../drivers/index.ts'

/** Each returns undefined if the cgroup is gone, or has no such controller. */
export interface CgroupAccounts {
  cpuSeconds(): number | undefined
  /** The working set, as "docker stats" has it: all but the file cache that is not in use. */
  memoryBytes(): number | undefined
}

export function readText(path: string): string {
  try {
    return readFileSync(path, 'latin1')
  } catch {
    return ''
  }
}

/** Reads a file that holds one number, or the number after `key`. */
function numberIn(directory: string | undefined, file: string, key?: string): number | undefined {
  if (directory === undefined) return undefined
  const found = new RegExp(`^${key === undefined ? '' : `${key} `}(\\d+)$`, 'm').exec(readText(join(directory, file)))
  return found === null ? undefined : Number(found[1])
}

const scaled = (value: number | undefined, perSecond: number): number | undefined => value && value / perSecond

function workingSet(directory: string | undefined, file: string, inactiveKey: string): number | undefined {
  const total = numberIn(directory, file)
  return total && Math.max(0, total - (numberIn(directory, 'memory.stat', inactiveKey) ?? 0))
}

/**
 * Finds the cgroup called `name` in each hierarchy of `membership`, the text of a process's /proc/PID/cgroup. An engine
 * may wrap the name, as in libpod-NAME.scope. Any other cgroup of the process is shared with strangers.
 */
export function findCgroup(name: string, membership: string, root = CGROUPS): CgroupAccounts {
  const hierarchies = [...membership.matchAll(/^\d+:([^:]*):(.*)$/gm)]
  const isOwn = (part: string): boolean => part.replace(/^(libpod|docker)-|\.scope$/g, '') === name
  const directoryOf = (controller: string): string | undefined => {
    const [, , own = ''] = hierarchies.find(([, controllers]) => controllers!.split(',').includes(controller)) ?? []
    const parts = own.split('/')
    const depth = parts.findIndex(isOwn) + 1
    // systemd can hide other users' processes from the daemon. Docker's cgroups are at known places, however.
    const paths = depth > 0 ? [join(...parts.slice(0, depth))] : [`system.slice/docker-${name}.scope`, `docker/${name}`]
    return paths.map(path => join(root, controller, path)).find(existsSync)
  }
  const [unified, cpu, memory] = ['', 'cpuacct', 'memory'].map(directoryOf)
  return {
    cpuSeconds: () =>
      scaled(numberIn(unified, 'cpu.stat', 'usage_usec'), 1e6) ?? scaled(numberIn(cpu, 'cpuacct.usage'), 1e9),
    memoryBytes: () =>
      workingSet(unified, 'memory.current', 'inactive_file') ??
      workingSet(memory, 'memory.usage_in_bytes', 'total_inactive_file'),
  }
}

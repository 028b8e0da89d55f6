import { readFileSync } from 'node:fs'
import { FleetError, type RunSettings } from '../../../../protocol/index.ts'
import type { Engine } from './engine.ts'

const CONTROLLERS = { memory: 'memory', cpus: 'cpu' } as const

/** The flags for `run.resources`. Throws `refused` for a limit that the engine would drop or fail on. */
export function limitFlags(engine: Engine, resources: RunSettings['resources'] = {}): string[] {
  for (const key of ['memory', 'cpus'] as const) {
    if (resources[key] === undefined || engine.canLimit[key]) continue
    const remedy = engine.isRootless
      ? `delegate the ${CONTROLLERS[key]} controller of cgroup v2 to its user`
      : `enable the kernel's ${CONTROLLERS[key]} cgroup controller`
    throw new FleetError(
      'refused',
      `${engine.name} cannot enforce resources.${key} on this host; ${remedy}, or remove the limit`,
    )
  }
  const { memory, cpus } = resources
  return [
    // Otherwise the engines allow as much again in swap.
    ...(memory === undefined ? [] : [`--memory=${memory}`, `--memory-swap=${memory}`]),
    // Docker refuses more cores than the host has, and a value that is not a whole number of nanocores.
    ...(cpus === undefined ? [] : [`--cpus=${Number(Math.min(cpus, engine.cores || cpus).toFixed(3))}`]),
  ]
}

/** How many processes the kernel has killed for lack of memory since it booted. 0 if it does not tell. */
export function countMemoryKills(): number {
  try {
    return Number(/^oom_kill (\d+)$/m.exec(readFileSync('/proc/vmstat', 'latin1'))?.[1] ?? 0)
  } catch {
    return 0
  }
}

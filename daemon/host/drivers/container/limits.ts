import { readFileSync } from 'node:fs'
import type { RunSettings } from '../../../../protocol/index.ts'
import type { Engine } from './engine.ts'

const CONTROLLERS = { memory: 'memory', cpus: 'cpu' } as const
/** The limits that depend on each controller. */
const LIMITS = { memory: ['memory', 'memoryReservation'], cpus: ['cpus', 'cpuShares'] } as const

/** Describes the resource limits that the engine cannot enforce, and the fix. Undefined if all can be enforced. */
export function limitProblem(engine: Engine, resources: RunSettings['resources'] = {}): string | undefined {
  const missing = (['memory', 'cpus'] as const).filter(
    key => LIMITS[key].some(limit => resources[limit] !== undefined) && !engine.canLimit[key],
  )
  if (missing.length === 0) return undefined
  const remedy = engine.isRootless
    ? "use cgroup v2, and delegate the controller to the engine's user"
    : 'enable the controller in the kernel'
  return `${engine.name} has no ${missing.map(key => CONTROLLERS[key]).join(' or ')} cgroup controller; ${remedy}`
}

/** Builds the flags for `run.resources`, omitting any limit that the engine cannot enforce. */
export function limitFlags(engine: Engine, resources: RunSettings['resources'] = {}): string[] {
  const { memory, memorySwap, memoryReservation } = engine.canLimit.memory ? resources : {}
  const { cpus, cpuShares } = engine.canLimit.cpus ? resources : {}
  const limits = {
    memory,
    // Without --memory-swap, the engines would allow the same amount again in swap.
    'memory-swap': memory && (memorySwap ?? memory),
    'memory-reservation': memoryReservation,
    // Docker refuses more cores than the host has, and a value that is not a whole number of nanocores.
    cpus: cpus && Number(Math.min(cpus, engine.cores || cpus).toFixed(3)),
    'cpu-shares': cpuShares,
    'cpuset-cpus': resources.cpuset,
    'pids-limit': resources.pids,
  }
  return Object.entries(limits).flatMap(([flag, value]) => (value === undefined ? [] : `--${flag}=${value}`))
}

/** The number of OOM kills since the host booted, or 0 if the kernel does not report it. */
export function countMemoryKills(): number {
  try {
    return Number(/^oom_kill (\d+)$/m.exec(readFileSync('/proc/vmstat', 'latin1'))?.[1] ?? 0)
  } catch {
    return 0
  }
}

import { totalmem } from 'node:os'
import type { LayerConfig } from './drivers/index.ts'

/**
 * Returns the memory available to releases, in bytes: the host's total minus the memory limits of the layers declared
 * in fleetd.yaml.
 */
export function memoryForReleases(layers: Readonly<Record<string, LayerConfig>>): number {
  // In a container, or under a systemd unit's MemoryMax, the cgroup's limit is lower than the machine's memory.
  const total = Math.min(totalmem(), process.constrainedMemory() || Number.POSITIVE_INFINITY)
  const limits = Object.values(layers).map(layer => ('resources' in layer ? (layer.resources?.memory ?? 0) : 0))
  return limits.reduce((left, limit) => Math.max(0, left - limit), total)
}

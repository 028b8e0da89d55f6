// Converts a Compose service's memory limit, CPU limit and replica count.
import { LIMITS } from '../../../protocol/index.ts'
import type { Field } from './field.ts'
import type { Service } from './service.ts'

/**
 * Converts a memory size such as `512mb` to `512M`. Compose reads both as 512 MiB, but fleetd would read `mb` as a
 * decimal unit.
 */
function memoryOf(field: Field): string | undefined {
  const [, count, unit = ''] = /^(\d+(?:\.\d+)?) ?([kmgt]?)i?b?$/i.exec(field.text()) ?? []
  if (count === undefined) return field.text() === '-1' ? undefined : field.drop('expected a size, such as 512M')
  return Number(count) === 0 ? undefined : count + unit.toUpperCase()
}

function cpusOf(field: Field): number | undefined {
  const cpus = Number(field.text())
  return Number.isFinite(cpus) ? cpus || undefined : field.drop('expected a number, such as 1.5')
}

export function readResources(service: Field): Record<string, unknown> {
  const limits = service.get('deploy')?.get('resources')?.get('limits')
  const memory = limits?.get('memory') ?? service.get('mem_limit')
  const cpus = limits?.get('cpus') ?? service.get('cpus')
  return { memory: memory && memoryOf(memory), cpus: cpus && cpusOf(cpus) }
}

/** Converts the replica count. Always sets a count, since Compose defaults to one and fleetd to one per host. */
export function readPlacement(service: Field, keepsData: boolean): Pick<Service, 'placement' | 'leftOut'> {
  const deploy = service.get('deploy')
  const mode = deploy?.get('mode')
  if (mode?.text() === 'global') return { placement: undefined }
  if (mode !== undefined && mode.text() !== 'replicated')
    mode.drop('fleetd keeps apps running; for a command that runs to completion, see preDeploy and jobs')
  const field = deploy?.get('replicas') ?? service.get('scale')
  const count = field?.text() ?? '1'
  if (!/^\d{1,3}$/.test(count) || Number(count) > LIMITS.replicas)
    throw field!.mistake(`expected a number from 0 to ${LIMITS.replicas}`)
  const replicas = Math.max(1, Number(count))
  const data = keepsData ? ', each with volumes of its own' : ''
  if (replicas > 1) field!.review(`a host runs at most one replica, so this service needs ${replicas} hosts${data}`)
  return {
    placement: { replicas, failover: keepsData ? 'never' : undefined },
    leftOut: Number(count) === 0 ? 'it has no replicas' : undefined,
  }
}

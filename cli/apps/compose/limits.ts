// Memory, CPUs and replicas.
import { LIMITS } from '../../../protocol/index.ts'
import type { Field } from './field.ts'
import type { Service } from './service.ts'

/** To Compose `512mb` is a power of 1024, and to fleetd only `512M` is. */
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

/** Compose runs one container, and fleetd by default one on every host. */
export function readPlacement(service: Field, keepsData: boolean): Pick<Service, 'placement' | 'leftOut'> {
  const deploy = service.get('deploy')
  const mode = deploy?.get('mode')
  if (mode?.text() === 'global') return { placement: undefined }
  if (mode !== undefined && mode.text() !== 'replicated') mode.drop('an app keeps running; see preDeploy and jobs')
  const field = deploy?.get('replicas') ?? service.get('scale')
  const count = field?.text() ?? '1'
  if (!/^\d{1,3}$/.test(count) || Number(count) > LIMITS.replicas)
    throw field!.mistake(`expected a number from 0 to ${LIMITS.replicas}`)
  const replicas = Math.max(1, Number(count))
  const data = keepsData ? ', each with volumes of its own' : ''
  if (replicas > 1) field!.review(`a host runs at most one replica, so this needs ${replicas} hosts${data}`)
  return {
    placement: { replicas, failover: keepsData ? 'never' : undefined },
    leftOut: Number(count) === 0 ? 'it has no replicas' : undefined,
  }
}

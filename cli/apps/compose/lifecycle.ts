// Which services run, in what order, how many of each, and what happens when one exits.
import { LIMITS } from '../../../protocol/limits.ts'
import type { Field } from './field.ts'
import { ANONYMOUS } from './mounts.ts'
import type { Project } from './project.ts'
import { carry, type Dependency, type Service } from './service.ts'
import { childOf } from './tree.ts'

const CONDITIONS = new Map<string, Dependency['condition']>([
  ['service_started', 'started'],
  ['service_healthy', 'healthy'],
  ['service_completed_successfully', 'completed'],
])
const POLICIES = new Map([
  ...['always', 'unless-stopped', 'any'].map(name => [name, 'always'] as const),
  ...['no', 'false', 'none'].map(name => [name, 'never'] as const),
  ['on-failure', 'on-failure'] as const,
])
const NO_RETRY_LIMIT = 'there is no limit on restarts; the pause between them grows instead'

function replicasOf(service: Field): { count: number; field: Field } {
  const [replicas, scale] = [service.get('deploy')?.get('replicas'), service.get('scale')]
  const field = replicas ?? scale
  const count = field?.attempt(() => {
    const given = field.number()
    if (Number.isInteger(given) && given >= 0 && given <= LIMITS.replicas) return given
    throw field.mistake(`expected a number from 0 to ${LIMITS.replicas}`)
  })
  return { count: count ?? 1, field: field ?? service }
}

function inactiveProfiles({ profiles: active }: Project, service: Field): string[] {
  const profiles = (service.get('profiles')?.items() ?? []).map(item => item.attempt(() => item.text()) ?? '')
  return active.some(profile => profile === '*' || (profile !== '' && profiles.includes(profile))) ? [] : profiles
}

/** Says why a service is not deployed, or returns undefined if it is. */
export function whyLeftOut(project: Project, service: Field): string | undefined {
  const profiles = inactiveProfiles(project, service)
  if (profiles.length > 0) return `only in profile ${profiles.join(', ')}`
  return replicasOf(service).count === 0 ? 'it has no replicas' : undefined
}

/** `links` and `volumes_from` imply a dependency. One on a service that does not run is left out. */
export function dependenciesOf(project: Project, service: Field, all: ReadonlyMap<string, Field>): Dependency[] {
  const found = new Map<string, [Field, Omit<Dependency, 'service'>]>()
  for (const key of ['links', 'volumes_from'])
    for (const item of service.get(key)?.items() ?? []) {
      const [name] = item.attempt(() => item.text().split(':')) ?? []
      if (name !== undefined && (name !== 'container' || all.has(name)))
        found.set(name, [item, { condition: 'started', restart: key === 'links', required: true }])
    }
  for (const [name, field] of service.get('depends_on')?.entries() ?? [])
    field.attempt(() => {
      const condition = CONDITIONS.get(field.get('condition')?.text() ?? 'service_started')
      if (condition === undefined) throw field.mistake(`expected a condition: ${[...CONDITIONS.keys()].join(', ')}`)
      const [restart = false, required = true] = ['restart', 'required'].map(key => field.get(key)?.boolean())
      found.set(name, [field, { condition, restart, required }])
    })
  const isActive = whyLeftOut(project, service) === undefined
  return [...found].flatMap(([name, [field, dependency]]) => {
    const other = all.get(name)
    if (other !== undefined && (!isActive || whyLeftOut(project, other) === undefined))
      return { service: name, ...dependency }
    const profiles = other && inactiveProfiles(project, other)
    if (!dependency.required || profiles?.length === 0) return []
    field.refuse(
      profiles ? `${name} is only in profile ${profiles.join(', ')}; activate it` : `there is no service ${name}`,
    )
    return []
  })
}

/** Sorts services so that each follows its dependencies. */
export function inOrder(services: readonly Service[]): Service[] {
  const waiting = new Map(services.map(service => [service.name, service]))
  const ordered: Service[] = []
  while (waiting.size > 0) {
    const others = [...waiting.values()]
    const next = others.find(({ dependsOn }) => !dependsOn.some(({ service }) => waiting.has(service)))
    if (next === undefined)
      throw others[0]!.field.mistake(`depends_on has a cycle among ${others.map(({ name }) => name).join(', ')}`)
    waiting.delete(next.name)
    ordered.push(next)
  }
  return ordered
}

function policyOf(field: Field): string | undefined {
  const [name = '', limit] = field.text().split(':')
  if (name !== '' && !POLICIES.has(name)) throw field.mistake('expected no, always, on-failure or unless-stopped')
  if (Number(limit) > 0) field.warn(NO_RETRY_LIMIT)
  return POLICIES.get(name)
}

function restartOf(service: Field): string | undefined {
  const written = service.get('restart')?.attempt(policyOf)
  const policy = service.get('deploy')?.get('restart_policy')
  if (policy === undefined) return written
  // Compose ignores these two.
  policy.ignore('delay', 'window')
  policy.get('max_attempts')?.warn(NO_RETRY_LIMIT)
  return policy.get('condition')?.attempt(policyOf) ?? written ?? 'always'
}

/** Needs the service's other settings, and those of x-fleet, which take precedence. */
export function readRestart({ name, field, draft }: Service, services: readonly Service[]): void {
  const policy = restartOf(field)
  const awaited = services.flatMap(({ dependsOn }) => dependsOn.filter(({ service }) => service === name))
  if (awaited.some(({ condition }) => condition === 'completed') && draft.get('run.oneShot') === undefined)
    draft.set('run.oneShot', true)
  if (draft.get('run.oneShot') || draft.get('run.restart') !== undefined || policy === 'always') return
  const listens = ['ports', 'expose'].some(key => (childOf(field.node, key)?.value as unknown[] | null)?.length)
  const isServer =
    listens || awaited.length > 0 || ['checks', 'domains', 'services'].some(key => draft.get(['run', key]))
  draft.set('run.restart', policy ?? (isServer ? 'on-failure' : 'auto'), field.get('restart'))
}

/** Needs the service's volumes. */
export function readPlacement(service: Service): void {
  const { field, draft } = service
  const deploy = field.get('deploy')
  const { count, field: given } = replicasOf(field)
  // Compose ignores these, which are for Swarm.
  deploy?.ignore('endpoint_mode', 'labels', 'update_config', 'rollback_config')
  deploy?.get('placement')?.warn('this is ignored, as under Compose; to choose hosts, set x-fleet.placement')
  const mode = deploy?.get('mode')
  if (mode?.attempt(() => mode.text()) === 'global') return
  carry(service, given, 'placement.replicas', () => Math.max(1, count))
  if (count <= 1) return
  const volumes = (draft.get('run.sharedVolumes') ?? []) as string[]
  // Under Compose too, each replica has anonymous volumes of its own.
  if (volumes.some(volume => !volume.startsWith(`${ANONYMOUS}-`)))
    given.refuse(
      'each replica runs on a host of its own, so they cannot share a volume; use one replica, or mount files with :ro',
    )
  else given.warn(`a host runs at most one replica, so this service needs ${count} hosts`)
}

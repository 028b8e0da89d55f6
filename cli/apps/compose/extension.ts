// Reads `x-fleet`, which holds keys of deploy.yaml: at the top for all services, and in a service for that one.
import { settings } from '../../../protocol/index.ts'
import { deployFileSchema } from '../file/file.ts'
import { withoutCredentials } from './command.ts'
import type { Draft, Path } from './draft.ts'
import { namedValue } from './environment.ts'
import type { Field } from './field.ts'
import { groupServiceOf } from './names.ts'
import { declaredPorts } from './ports.ts'
import type { Project } from './project.ts'
import type { Service } from './service.ts'
import { hasMarker } from './values.ts'

const { coerce, isRecord } = settings

const FROM_COMPOSE = 'the Compose file decides this; remove it'
const REFUSED = new Map([
  ...['name', 'layer', 'interpolate'].map(key => [key, FROM_COMPOSE] as const),
  ['stack', 'the stack is named after the project; set the top-level "name"'],
  ['environments', 'use a second Compose file, with a "name" of its own, for each environment'],
])
/** The lists that replace what the Compose keys say. Others add to it. */
const REPLACED = /(^|\.)(command|entrypoint|preDeploy|gpus)$|^(placement|rollout)\./
const COMMAND = /(^|\.)(command|entrypoint|preDeploy|exec)$|^run\.hooks\.(?!timeout)/
const NAMED = /^run\.(env|labels)\./

/** Returns a key's value as deploy.yaml would have it. */
function settingOf(field: Field, path: Path): unknown {
  const key = path.join('.')
  if (field.isEmpty) return new settings.Literal(null, '')
  if (field.isList && COMMAND.test(key))
    return withoutCredentials(
      field.items().map(item => item.template()),
      field,
    )
  if (field.isList) return field.items().map((item, at) => settingOf(item, [...path, at]))
  if (!field.isText)
    return Object.fromEntries(field.entries().map(([name, child]) => [name, settingOf(child, [...path, name])]))
  if (field.node.literal !== undefined && !NAMED.test(key)) return field.node.literal
  if (NAMED.test(key) || path.at(-1) === 'content') return namedValue(String(path.at(-1)), field)
  if (COMMAND.test(key) && hasMarker(withoutCredentials([field.template()], field)[0]!))
    throw field.refusal(
      'a command line cannot hold a value from .env or a credential; put that in "environment", and write $$NAME here',
    )
  return field.text('value')
}

function put(draft: Draft, path: Path, value: unknown, field: Field): void {
  if (isRecord(value) && Object.keys(value).length > 0) {
    if (!isRecord(draft.get(path))) draft.set(path, {}, field)
    for (const [key, item] of Object.entries(value))
      put(draft, [...path, key], item, (field.isText || field.isList ? undefined : field.get(key)) ?? field)
  } else if (Array.isArray(value) && value.length > 0 && !REPLACED.test(path.join('.'))) {
    const items = field.isList ? field.items() : []
    for (const [at, item] of value.entries()) draft.add(path, item, items[at] ?? field)
  } else draft.set(path, value, field)
}

function apply(service: Service, extension: Field, isTop: boolean): void {
  for (const [key, field] of extension.entries())
    field.attempt(() => {
      const path = key === 'domains' ? ['run', key] : [key]
      if (REFUSED.has(key)) throw field.refusal(REFUSED.get(key)!)
      if (key === 'group' && !isTop) throw field.refusal('a stack is in one group; move this to the top-level x-fleet')
      if (isTop && (key === 'domains' || (key === 'run' && !field.isText && field.get('domains'))))
        throw field.refusal('a domain leads to one service; move it to the x-fleet of that service')
      if (key === 'group' || field.isEmpty) return
      const written = path.reduceRight((value, step) => ({ [step]: value }), settingOf(field, path))
      const value = path.reduce((at, step) => (at as Record<string, unknown>)[step], coerce(deployFileSchema, written))
      if (key === 'source') service.draft.remove('build')
      if (key === 'build') service.draft.remove('source')
      put(service.draft, path, value, field)
    })
}

export function readExtension(project: Project, service: Service): void {
  const [top, own] = [project.root.get('x-fleet'), service.field.get('x-fleet')]
  if (top !== undefined) apply(service, top, true)
  if (own !== undefined) apply(service, own, false)
  prefixServices(project, service)
  const domains = service.draft.get('run.domains')
  if (Array.isArray(domains) && domains.length > 0 && service.draft.get('run.services') === undefined)
    addService(project, service)
}

/** Service names belong to the whole group, so each begins with the stack's. */
function prefixServices({ stack }: Project, { draft }: Service): void {
  const services = draft.get('run.services')
  for (const [name, value] of isRecord(services) ? Object.entries(services) : []) {
    const field = draft.fieldAt(['run', 'services', name])
    draft.remove(['run', 'services', name])
    draft.set(['run', 'services', groupServiceOf(stack, name)], value, field)
  }
  const domains = draft.get('run.domains')
  for (const domain of Array.isArray(domains) ? domains : [])
    if (isRecord(domain) && typeof domain.service === 'string') domain.service = groupServiceOf(stack, domain.service)
}

/** A domain leads to the container's only port. */
function addService({ stack }: Project, service: Service): void {
  const { draft, label } = service
  const field = draft.fieldAt('run.domains')
  const [port, ...more] = declaredPorts(service)
  if (port === undefined || more.length > 0) {
    draft.remove('run.domains')
    return field.refuse(
      'a domain needs the one port that serves it; name that port alone under "expose", as in "expose: [3000]"',
    )
  }
  draft.set(['run', 'services', groupServiceOf(stack, label)], { port }, field)
  // A new release gets requests only once it listens.
  if (draft.get('run.checks') === undefined) draft.add('run.checks', { tcp: `127.0.0.1:${port}` }, field)
}

// Converts a Compose service into the content of its deploy file.
import { settings } from '../../../protocol/index.ts'
import { hasMarker, MARKER, WORD_BREAK } from './credentials.ts'
import type { Field } from './field.ts'
import { formatPort } from './ports.ts'
import type { Secrets } from './secrets.ts'
import type { Command, Service } from './service.ts'
import { expandInShell, joinWords } from './shell.ts'

type NameOf = (marker: string) => string

/** The `run` settings whose values are copied unchanged from Compose, each mapped to its Compose key. */
const COMPOSE_KEYS: Readonly<Record<string, string>> = {
  user: 'user',
  stopSignal: 'stop_signal',
  stopTimeout: 'stop_grace_period',
}

export interface DeployContent {
  readonly content: Record<string, unknown>
  readonly secrets: readonly string[]
}

/** Matches a dollar sign that does not start a `${FLEET_…}` variable. */
const DOLLAR = /\$(?!\{FLEET_[A-Z0-9_]+\})/g

interface Stack {
  readonly stack: string
  readonly group: string | undefined
  readonly services: readonly Service[]
  readonly secrets: Secrets
}

export function deployContent(service: Service, { stack, group, services, secrets }: Stack): DeployContent {
  const used = new Set(
    [...service.env].filter(([name, { text }]) => secrets.provides(name, text)).map(([name]) => name),
  )
  const env = [...service.env].filter(([name, { field }]) => !used.has(name) && isValidName(name, field))
  const nameOf: NameOf = marker => {
    const name = secrets.nameOf(service, marker)
    used.add(name)
    return name
  }
  const command = service.command && commandOf(service.command, nameOf)
  const texts = [...env.map(([, { text }]) => text), ...(Array.isArray(command) ? command : [])]
  // Set `interpolate: false` for literal dollar signs, or `deploy` would warn that they look like variables.
  const interpolate = texts.some(hasMarker) || (texts.some(text => text.match(DOLLAR)) ? false : undefined)
  const template = (text: string): string =>
    interpolate ? text.replaceAll(DOLLAR, '$$$$').replaceAll(MARKER, marker => `\${${nameOf(marker)}}`) : text
  const variables = Object.fromEntries(env.map(([name, { text }]) => [name, template(text)]))
  const checks = checksOf(service, services, nameOf)
  const run = accepted(service, {
    command: Array.isArray(command) ? command.map(template) : command,
    env: variables,
    secrets: [...used],
    ports: service.ports.map(formatPort),
    ...service.run,
    healthcheck: service.replacesImageCheck ? false : undefined,
    checks,
  })
  const { label, image, placement, deadline } = service
  const content = { stack, name: label, group, ...image.origin, interpolate, run, placement, rollout: { deadline } }
  return { content: withoutEmpty(content), secrets: [...used] }
}

const isValidName = (name: string, field: Field): boolean =>
  /^[A-Za-z_][\w.-]*$/.test(name) ||
  (field.drop('this is not a valid name for an environment variable of a container') ?? false)

const shellLine = ({ kind, text }: Command, nameOf: NameOf): string =>
  expandInShell(kind === 'script' ? text : joinWords(text.split(WORD_BREAK)), nameOf)

/**
 * Builds `run.command`, as a list or a string. The list form replaces only the image's CMD. The string form also
 * replaces the ENTRYPOINT, and starts with `exec` so that signals reach the program.
 */
function commandOf(command: Command, nameOf: NameOf): string | string[] | undefined {
  const { kind, text, field } = command
  if (kind === 'entrypoint') return `exec ${shellLine(command, nameOf)}`
  const words = text.split(WORD_BREAK)
  if (!hasMarker(text)) return words
  const [program = '', flag = '', script = '', ...rest] = words
  if (/(^|\/)(ba|a|da)?sh$/.test(program) && /^-\w*c$/.test(flag) && !hasMarker(rest.join('')))
    return [program, flag, expandInShell(script, nameOf), ...rest]
  const line = shellLine(command, nameOf)
  if (program.startsWith('-'))
    return field.drop(
      `the arguments contain a secret, which only a shell can expand; write run.command: exec PROGRAM ${line}`,
    )
  field.review("the command now uses a shell to expand a secret; check that the image's entrypoint can run sh -c")
  return ['sh', '-c', `exec ${line}`]
}

function checksOf(service: Service, services: readonly Service[], nameOf: NameOf): object[] {
  const { name, check, checkTiming, image, listens, ports, field } = service
  if (check !== undefined) return [{ exec: shellLine(check, nameOf), ...checkTiming }]
  if (image.facts.hasHealthcheck || service.replacesImageCheck) return []
  // A worker's image may expose a port on which the worker never listens.
  const hasClients =
    ports.length > 0 ||
    services.some(({ uses, dependsOn }) => uses.has(service) || (image.software !== undefined && dependsOn.has(name)))
  if (hasClients && listens.length === 1) return [{ tcp: `localhost:${listens[0]}` }]
  if (hasClients)
    field.review('the service has no healthcheck; add run.checks, so that a broken release is rolled back')
  return []
}

/** Removes the `run` settings that `deploy` would reject, and records a note for each. */
function accepted({ field }: Service, run: Record<string, unknown>): Record<string, unknown> {
  const schemas: Record<string, (typeof settings.runSchema.shape)[keyof settings.RunSettings]> =
    settings.runSchema.shape
  return Object.fromEntries(
    Object.entries(withoutEmpty(run)).filter(([key, value]) => {
      const problem = schemas[key]?.safeParse(value).error?.issues[0]
      const origin = (key in COMPOSE_KEYS ? field.get(COMPOSE_KEYS[key]!) : undefined) ?? field
      if (problem !== undefined) origin.drop(`${['run', key, ...problem.path].join('.')}: ${problem.message}`)
      return problem === undefined
    }),
  )
}

function withoutEmpty(section: Record<string, unknown>): Record<string, unknown> {
  const entries = Object.entries(section).map(
    ([key, value]) => [key, settings.isRecord(value) ? withoutEmpty(value) : value] as const,
  )
  const isEmpty = (value: unknown): boolean =>
    value === undefined || (typeof value === 'object' && Object.keys(value ?? {}).length === 0)
  return Object.fromEntries(entries.filter(([, value]) => !isEmpty(value)))
}

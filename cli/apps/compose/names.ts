// The names that a project gets in a fleet. Each depends only on what it names, so that no edit renames anything else.
import { createHash } from 'node:crypto'

/** Leaves room for a service's name in the 63 characters of STACK-SERVICE, unless both are long. */
const MAX_LABEL = 58
const MAX_PART = 56

const hashOf = (text: string): string => createHash('sha256').update(text).digest('hex').slice(0, 6)

/** Returns `simple`, with a hash of `original` if it is too long or `isExact` is false. */
const distinct = (simple: string, original: string, isExact: boolean, most: number): string =>
  isExact && simple.length <= most ? simple : `${simple.slice(0, most - 7)}-${hashOf(original)}`

const trimmed = (name: string): string => /[a-z0-9](.*[a-z0-9])?/.exec(name)?.[0] ?? 'app'

/** Normalizes a project's name as Compose does. */
export const projectNameOf = (given: string): string =>
  given
    .toLowerCase()
    .replaceAll(/[^a-z0-9_-]/g, '')
    .replace(/^[_-]+/, '')

/** A stack's name is a DNS label. `my_app` becomes `my--app`, since `my-app` is another project. */
export const stackOf = (project: string): string =>
  distinct(trimmed(project.replaceAll('_', '--')), project, !/[_-]{2}|[_-]$/.test(project), MAX_LABEL)

const plainLabel = (service: string): string => trimmed(service.toLowerCase().replaceAll(/[_.]/g, '-'))

/** Gives each service a DNS label. Of two that would get the same, one that is already a label keeps it. */
export function labelsOf(services: readonly string[]): Map<string, string> {
  const plain = services.map(plainLabel)
  return new Map(
    services.map((service, at) => {
      const label = plain[at]!
      const isExact = label === service || plain.indexOf(label) === plain.lastIndexOf(label)
      return [service, distinct(label, service, isExact, MAX_LABEL)]
    }),
  )
}

/** The name of a service of the group, which all stacks share. */
export const groupServiceOf = (stack: string, name: string): string =>
  distinct(`${stack}-${name}`, `${stack} ${name}`, true, 63)

/** Names a volume after a path. A name that Compose allows for a volume never has this form by chance. */
export const volumeOfPath = (kind: string, path: string): string =>
  distinct([kind, ...(path.match(/[A-Za-z0-9]+/g) ?? [])].join('-'), path, false, 64)

/** Turns any text into a part of a secret's name. */
export const secretPart = (text: string): string =>
  distinct(text.replaceAll(/\W/g, '_').replace(/^\d/, '_$&'), text, /^[A-Za-z_]\w*$/.test(text), MAX_PART).replace(
    '-',
    '_',
  )

/** Turns a service's label or a file's path into the first part of a secret's name: `db.env` becomes `DB_ENV`. */
export const secretPrefix = (text: string): string =>
  secretPart((text.toUpperCase().match(/[A-Z0-9]+/g) ?? ['X']).join('_').replace(/^\d/, '_$&'))

/** For the rare secret whose name another one has too. */
export const secretWithHash = (name: string, identity: string): string => `${name.slice(0, 120)}_${hashOf(identity)}`

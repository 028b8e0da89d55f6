// Parses a service's `volumes`, `volumes_from` and `tmpfs`.
import { homedir } from 'node:os'
import { join, posix, resolve } from 'node:path'
import type { Field } from './field.ts'
import { volumeOfPath } from './names.ts'
import { isExternal } from './network.ts'
import type { Project } from './project.ts'
import { pathBelow } from './read-file.ts'
import type { Service } from './service.ts'
import { modeOf, sizeOf } from './units.ts'

export interface Mount {
  readonly field: Field
  /** `project` and `home` are paths on this machine, and `host` is a path on each host. */
  readonly kind: 'volume' | 'project' | 'home' | 'host' | 'tmpfs'
  /** An absolute path, or a volume's name with any subpath. */
  readonly source: string
  readonly target: string
  readonly options: readonly string[]
}

/** The paths of a host that would be of no use as a new directory: devices, sockets and the time zone. */
const NEVER_CREATED = /^\/(dev|proc|sys|run|var\/run)(\/|$)|^\/etc\/(localtime|timezone)$|\.sock$/

/** What the name of an anonymous volume begins with. */
export const ANONYMOUS = 'anonymous'
const MAX_PATH_CHARACTERS = 1024
const KEPT_OPTIONS = ['ro', 'z', 'Z', 'nocopy']
const PROPAGATION = /^r?(shared|slave)$/

export const isReadOnly = ({ options }: Mount): boolean => options.includes('ro')
export const targetOf = (path: string): string => posix.resolve('/', path)

/** Returns a service's own mounts. Of two with one target, the later one counts. */
export function mountsOf(project: Project, service: Service): Mount[] {
  const { field } = service
  const mounts = [
    ...(field.get('volumes')?.items() ?? []).map(item => item.attempt(() => mountOf(project, service, item))),
    ...(field.get('tmpfs')?.items() ?? []).map(item => item.attempt(tmpfsOf)),
  ]
  return byTarget(mounts.filter(mount => mount !== undefined))
}

const byTarget = (mounts: readonly Mount[]): Mount[] => [...new Map(mounts.map(each => [each.target, each])).values()]

/** Adds the mounts that `volumes_from` names. `known` has those of the service's dependencies. */
export function withInherited({ field }: Service, own: readonly Mount[], known: ReadonlyMap<string, Mount[]>): Mount[] {
  const inherited = (field.get('volumes_from')?.items() ?? []).flatMap(
    item =>
      item.attempt(() => {
        const [name = '', mode] = item.text().split(':')
        if (!known.has(name)) throw item.refusal('only the volumes of a service of this project can be mounted')
        const mounts = known.get(name)!.filter(({ kind }) => kind !== 'tmpfs')
        item.values.spend(256 * mounts.length, item.node.place)
        const more = mode === 'ro' ? ['ro'] : []
        return mounts.map(mount => ({ ...mount, field: item, options: [...new Set([...more, ...mount.options])] }))
      }) ?? [],
  )
  return byTarget([...inherited, ...own])
}

function tmpfsOf(field: Field): Mount {
  const [target = '', options] = field.text().split(':')
  return { field, kind: 'tmpfs', source: '', target: targetOf(target), options: options?.split(',') ?? [] }
}

interface Written {
  readonly type: string
  readonly source: string
  readonly target: string
  readonly options: readonly string[]
  readonly subpath?: string | undefined
  /** Whether Compose creates the source of a bind mount if it is missing. */
  readonly createsSource: boolean
}

function shortForm(field: Field): Written {
  const text = field.text()
  if (/^[A-Za-z]:(\\|\/.*:\/)|^\\\\/.test(text))
    throw field.refusal('a Windows path does not exist on the hosts; use a relative path')
  const parts = text.split(':')
  if (parts.length > 3 || parts.includes('')) throw field.mistake('expected [SOURCE:]TARGET[:OPTIONS]')
  const [source = '', target = '', options = ''] = parts.length === 1 ? ['', text] : parts
  return {
    type: /^[./~]/.test(source) ? 'bind' : 'volume',
    source,
    target,
    options: options.split(','),
    createsSource: true,
  }
}

function longForm(field: Field): Written {
  const [type = 'volume', source = '', target] = ['type', 'source', 'target'].map(key => field.get(key)?.text())
  if (!target) throw field.mistake('expected a target')
  const [bind, volume, tmpfs] = ['bind', 'volume', 'tmpfs'].map(key => field.get(key))
  // This is for Docker Desktop.
  field.ignore('consistency')
  const createsSource = bind !== undefined && (bind.get('create_host_path')?.boolean() ?? true)
  volume?.ignore('labels')
  const [size, mode] = [tmpfs?.get('size'), tmpfs?.get('mode')]
  const options = [
    field.get('read_only')?.boolean() && 'ro',
    volume?.get('nocopy')?.boolean() && 'nocopy',
    bind?.get('selinux')?.text(),
    bind?.get('propagation')?.text(),
    size && sizeOf(size) && `size=${sizeOf(size)}`,
    mode && `mode=${modeOf(mode)}`,
  ].filter(option => typeof option === 'string')
  return { type, source, target, options, createsSource, subpath: volume?.get('subpath')?.text() }
}

function mountOf(project: Project, service: Service, field: Field): Mount {
  const written = field.isText ? shortForm(field) : longForm(field)
  const { type, source, subpath } = written
  const target = targetOf(written.target)
  if (type === 'tmpfs') return { field, kind: 'tmpfs', source: '', target, options: written.options }
  const options = written.options.filter(option => KEPT_OPTIONS.includes(option))
  if (written.options.some(option => PROPAGATION.test(option)))
    field.warn('mounts that are made below this path after the container starts are not propagated')
  if (type === 'bind') {
    const bind = bindOf(project, field.isText ? field : (field.get('source') ?? field), source)
    const isCreated = bind.kind === 'host' && written.createsSource && !NEVER_CREATED.test(bind.source)
    return { field, target, options: isCreated ? [...options, 'create'] : options, ...bind }
  }
  if (type !== 'volume') throw field.refusal(`a mount of type ${type} is not supported; use a volume or a bind mount`)
  // Compose keeps an anonymous volume when it replaces the container, so it needs a name here.
  if (source === '')
    return { field, kind: 'volume', source: volumeOfPath(ANONYMOUS, `${service.label}${target}`), target, options }
  const volume = namedVolume(project, field, source)
  return { field, target, options, ...volume, source: posix.join(volume.source, subpath ?? '').replace(/\/$/, '') }
}

function bindOf({ directory, variables }: Project, field: Field, source: string): Pick<Mount, 'kind' | 'source'> {
  if (source === '') throw field.mistake('expected a source')
  if (source.length > MAX_PATH_CHARACTERS)
    throw field.mistake(`expected a path of at most ${MAX_PATH_CHARACTERS} characters`)
  const home = variables.sources.shell.HOME ?? homedir()
  if (/^~(\/|$)/.test(source)) return { kind: 'home', source: resolve(join(home, source.slice(1))) }
  const path = resolve(field.node.scope.directory, source)
  if (!source.startsWith('/')) return { kind: 'project', source: path }
  // A path such as ${PWD}/config means the project's files. One that is written out means the host's.
  const names = field.values.in(field.template()).map(({ name }) => name)
  if (
    names.includes('PWD') ||
    (names.length > 0 && pathBelow(resolve(directory), path) !== undefined && resolve(directory) !== '/')
  )
    return { kind: 'project', source: path }
  return { kind: names.includes('HOME') ? 'home' : 'host', source: path }
}

function namedVolume(project: Project, item: Field, key: string): Pick<Mount, 'kind' | 'source'> {
  const definitions = project.root.get('volumes')
  if (!definitions?.has(key))
    throw item.refusal(
      `the volume ${key} is not defined; add it to the top-level "volumes", or write ./${key} for a directory`,
    )
  const definition = definitions.get(key)
  if (definition === undefined) return { kind: 'volume', source: key }
  definition.ignore('labels')
  const [driver, options, external] = ['driver', 'driver_opts', 'external'].map(each => definition.get(each))
  const name = (external?.isText ? undefined : external?.get('name')) ?? definition.get('name')
  if (driver !== undefined && !['local', ''].includes(driver.text())) {
    definition.ignore('driver_opts')
    throw driver.refusal('volume drivers are not supported; mount the storage on the hosts, and give its absolute path')
  }
  if (isExternal(definition))
    definition.warn("an external volume is the stack's own here, and starts without the data that it has now")
  if (options !== undefined && options.entries().length > 0) {
    const [flags = '', device = ''] = ['o', 'device'].map(each => options.get(each)?.local())
    if (flags.split(',').some(flag => /^r?bind$/.test(flag)))
      return bindOf(project, options.get('device') ?? options, device)
    throw options.refusal(
      'a volume is a directory on its host; mount the storage on the hosts, and give its absolute path',
    )
  }
  // Two keys with one name are one volume. A name without the project's prefix must not meet the key of another.
  const given = name?.text() || undefined
  const own = given?.startsWith(`${project.name}_`) ? given.slice(project.name.length + 1) : undefined
  if (given === undefined || given === key || own !== undefined) return { kind: 'volume', source: own ?? key }
  return { kind: 'volume', source: definitions.has(given) ? volumeOfPath('named', given) : given }
}

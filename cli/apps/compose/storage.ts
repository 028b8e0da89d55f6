// Converts a Compose service's `volumes` and `tmpfs` keys.
import { readdir, stat } from 'node:fs/promises'
import { posix, relative, resolve } from 'node:path'
import { settings } from '../../../protocol/index.ts'
import { hasMarker } from './credentials.ts'
import type { Field } from './field.ts'
import type { Project } from './project.ts'

/** Matches container paths that usually hold writable data, as opposed to code or configuration. */
const DATA_TARGET = /^\/(var\/(lib|log|opt)|bitnami)\/|\/(data|db|logs?|uploads?|media|storage|backups?)(\/|$)/

interface Mount {
  readonly field: Field
  readonly type: string
  readonly source: string | undefined
  readonly target: string
  readonly options: readonly string[]
}

export interface Storage {
  readonly volumes: string[]
  readonly writable: string[]
  /** The persistent volumes, keyed by source. */
  readonly kept: ReadonlyMap<string, Field>
}

function mountOf(field: Field): Mount {
  if (field.isText) {
    // Replace a Windows drive prefix such as `C:`, so that its colon is not taken for a separator.
    const volume = settings.splitVolume(field.text().replace(/^[A-Za-z]:(?=\\|\/.*:\/)/, '~'))
    return { ...volume, field, type: /^[./~]|\\/.test(volume.source ?? '') ? 'bind' : 'volume' }
  }
  const [type = 'volume', source, target = ''] = ['type', 'source', 'target'].map(key => field.get(key)?.text())
  return { field, type, source, target, options: field.get('read_only')?.boolean() ? ['ro'] : [] }
}

function tmpfsOf(field: Field): Mount {
  const [target = '', ...options] = field.text().split(':')
  return { field, type: 'tmpfs', source: undefined, target, options }
}

export async function readStorage(project: Project, service: Field): Promise<Storage> {
  const given = [
    ...(service.get('volumes')?.items() ?? []).map(mountOf),
    ...(service.get('tmpfs')?.items() ?? []).map(tmpfsOf),
  ]
  const storage = { volumes: [] as string[], writable: [] as string[], kept: new Map<string, Field>() }
  // Keep only the last mount for each target, because later Compose files override earlier ones.
  for (const [target, mount] of new Map(given.map(each => [posix.join(each.target, '.').replace(/\/$/, ''), each]))) {
    const { field, type, options } = mount
    if (type === 'tmpfs') {
      storage.writable.push(target.slice(1))
      field.review(
        `the tmpfs mount is now in run.writable, which is on disk instead of in memory${options.length > 0 ? ' and takes no mount options' : ''}`,
      )
      continue
    }
    const source = await sourceOf(project, mount)
    if (source === undefined) continue
    const volume = [source, target, source && options.join(',')].filter(Boolean).join(':')
    const problem = hasMarker(volume) ? 'it holds a credential' : settings.volumeProblem(volume)
    if (problem !== undefined) field.drop(problem)
    else storage.volumes.push(volume)
    if (problem === undefined && source !== '' && !source.startsWith('/')) storage.kept.set(source, field)
  }
  return storage
}

/** The source for `run.volumes`: empty for an anonymous volume, and undefined if the mount is dropped. */
async function sourceOf(project: Project, mount: Mount): Promise<string | undefined> {
  const { field, type, source = '' } = mount
  if (type === 'bind') return bindSource(project, mount)
  if (type !== 'volume') return field.drop(`fleetd does not support mounts of type ${type}`)
  if (source === '') field.review('an anonymous volume is lost at every restart; give it a name to keep its data')
  const driver = project.root.get('volumes')?.get(source)?.get('driver')
  if (driver !== undefined && driver.text() !== 'local')
    driver.drop("volume drivers are not supported; a volume is a directory in its app's FLEET_DATA")
  return source
}

async function bindSource(project: Project, mount: Mount): Promise<string | undefined> {
  const { field, source = '', target } = mount
  if (/^~|\\/.test(source) || hasMarker(source))
    return field.drop(
      'the source path is specific to this machine; use a named volume, or COPY the files into the image',
    )
  if (/^\/etc\/(localtime|timezone)$/.test(source))
    return field.drop("the host's time zone file is not mounted; set TZ in run.env instead")
  const path = resolve(field.node.directory, source)
  const inside = relative(resolve(project.directory), path)
  if (source.startsWith('/') && inside.startsWith('..')) {
    field.review(`${source} must exist on each host, and releaseUsers in the host's fleetd.yaml must include root`)
    return source
  }
  if (!(await holdsData(path, mount)))
    return field.drop(
      `the local path ${source} is not copied to the hosts; COPY it to ${target} in the image, or add a named volume if the app writes there`,
    )
  const kept = `./${inside.replace(/^(\.\.\/)+/, '')}`
  field.review(
    `${kept} will be inside the app's data directory (FLEET_DATA) on each host; your local files are not copied there`,
  )
  return kept
}

/** Guesses whether a bind mount stores data written by the container, as opposed to providing input files. */
async function holdsData(path: string, { target, options }: Mount): Promise<boolean> {
  const info = await stat(path).catch(() => undefined)
  if (options.includes('ro') || (info === undefined ? /\.\w+$/.test(target) : !info.isDirectory())) return false
  return DATA_TARGET.test(target) || (await readdir(path).catch(() => [])).every(name => name.startsWith('.git'))
}

// Turns mounts into `run.volumes`, `run.files` and `run.tmpfs`. The project's files travel with the release.
import { readdir, stat } from 'node:fs/promises'
import { basename, posix, relative, resolve } from 'node:path'
import { PRIVATE_KEY } from './credentials.ts'
import { envFilePath } from './environment.ts'
import type { Field } from './field.ts'
import { addSecretFile } from './mounted-files.ts'
import { isReadOnly, type Mount, mountsOf, withInherited } from './mounts.ts'
import { volumeOfPath } from './names.ts'
import type { Project } from './project.ts'
import { pathBelow, pathFrom, readText } from './read-file.ts'
import type { Service } from './service.ts'
import { childOf } from './tree.ts'
import { MAX_SECRET_BYTES } from './values.ts'

const MAX_MOUNTS = 512
const ENV_FILE = /^\.env(\.(?!example$|sample$|template$|dist$).*)?$/

const isLocal = ({ kind }: Mount): boolean => kind === 'project' || kind === 'home'

/** What a path on this machine is. `empty` also stands for one that is missing, of which Docker makes a directory. */
async function contentOf(path: string): Promise<'file' | 'directory' | 'empty' | 'special'> {
  const info = await stat(path).catch(() => undefined)
  if (info?.isFile()) return 'file'
  if (info !== undefined && !info.isDirectory()) return 'special'
  return info === undefined || (await readdir(path).catch(() => [''])).length === 0 ? 'empty' : 'directory'
}

export class Volumes {
  readonly #mounts = new Map<string, Mount[]>()
  /** The paths that some service writes to, without those below another. Each is one volume. */
  readonly #roots: Mount[]
  /** The files that may hold credentials. */
  readonly #sensitive: Set<string>

  /** `services` are in the order of their dependencies. Those that are left out count, so that no profile renames a volume. */
  constructor(
    private readonly project: Project,
    services: readonly Service[],
  ) {
    for (const service of services) {
      const mounts = withInherited(service, mountsOf(project, service), this.#mounts)
      if (mounts.length > MAX_MOUNTS)
        throw mounts[MAX_MOUNTS]!.field.mistake(`a service has at most ${MAX_MOUNTS} mounts`)
      for (const { field } of mounts) field.values.spend(2048, field.node.place)
      this.#mounts.set(service.name, mounts)
    }
    const written = [...this.#mounts.values()].flat().filter(mount => isLocal(mount) && !isReadOnly(mount))
    const paths = new Set(written.map(({ source }) => source))
    const isNested = (path: string): boolean =>
      path !== '/' && (paths.has(posix.dirname(path)) || isNested(posix.dirname(path)))
    this.#roots = [
      ...new Map(written.filter(({ source }) => !isNested(source)).map(each => [each.source, each])).values(),
    ]
    this.#sensitive = new Set([...project.files, ...credentialFiles(project, services)])
  }

  async read(service: Service): Promise<void> {
    for (const mount of this.#mounts.get(service.name)!) {
      const { field, kind, source, target, options } = mount
      if (kind === 'tmpfs') service.draft.add('run.tmpfs', [target, options.join(',')].filter(Boolean).join(':'), field)
      else if (isLocal(mount)) await field.attemptAsync(() => this.#readLocal(service, mount))
      else addVolume(service, mount, source)
    }
  }

  async #readLocal(service: Service, mount: Mount): Promise<void> {
    const { field, source, target } = mount
    const content = await contentOf(source)
    if (content === 'special')
      throw field.refusal('a socket or a device is not sent to the hosts; give its absolute path there')
    if (mount.kind === 'home' && content !== 'empty')
      throw field.refusal(
        'files in your home directory are not sent to the fleet, whose members could all read them; move them into the project, or give an absolute path on the hosts',
      )
    if (content === 'file' && (await this.#isSensitive(source))) {
      if (!isReadOnly(mount))
        field.warn('this file may hold credentials, so it is mounted as a secret, which is read-only')
      return addSecretFile(this.project, service, { field, path: source, name: this.#fromProject(source), target })
    }
    const root = this.#roots.find(each => pathBelow(each.source, source) !== undefined)
    const volume = root && posix.join(this.#volumeOf(root), pathBelow(root.source, source)!)
    if (content === 'empty' && /\.\w{2,5}$/.test(basename(target)) && /\.\w{2,5}$/.test(basename(source)))
      field.warn(`there is no file ${this.#fromProject(source)}, so an empty directory is mounted, as under Compose`)
    // What other services write below a read-only directory must show in it.
    const inner = volume === undefined ? this.#roots.filter(each => pathBelow(source, each.source)) : []
    if (content !== 'empty') this.#addFiles(service, mount, volume, inner)
    else if (inner.length === 0) addVolume(service, mount, volume ?? this.#volumeOf(mount))
    const taken = this.#mounts.get(service.name)!.map(each => each.target)
    for (const each of inner) {
      const below = posix.join(target, pathBelow(source, each.source)!)
      if (!taken.some(other => pathBelow(target, other) && pathBelow(other, below) !== undefined))
        await this.#readLocal(service, { ...mount, source: each.source, target: below })
    }
  }

  #addFiles({ draft }: Service, mount: Mount, volume: string | undefined, inner: readonly Mount[]): void {
    const { field, source, target } = mount
    const pattern = (path: string): string => `/${pathBelow(source, path)!.replaceAll(/[\\*?[\]]/g, '\\$&')}`
    const exclude = [
      ...[...this.#sensitive].filter(path => pathBelow(source, path)).map(pattern),
      ...inner.map(each => `${pattern(each.source)}/*`),
    ]
    const entry = { source: this.#fromProject(source), target, ...(exclude.length > 0 && { exclude: exclude.sort() }) }
    draft.add('run.files', volume ? { ...entry, volume, ...(isReadOnly(mount) && { readOnly: true }) } : entry, field)
    if (volume !== undefined) draft.add('run.sharedVolumes', volume.split('/')[0], field)
  }

  async #isSensitive(file: string): Promise<boolean> {
    if (ENV_FILE.test(basename(file)) || this.#sensitive.has(file)) return true
    return (await stat(file)).size <= MAX_SECRET_BYTES && PRIVATE_KEY.test((await readText(file)) ?? '')
  }

  #fromProject(path: string): string {
    const found = relative(this.project.directory, path)
    return found === '' ? '.' : /^\.\.(\/|$)/.test(found) ? found : `./${found}`
  }

  #volumeOf({ kind, source }: Mount): string {
    const home = this.project.variables.sources.shell.HOME
    return kind === 'home'
      ? volumeOfPath('home', relative(home ?? '/', source))
      : volumeOfPath('project', this.#fromProject(source))
  }
}

function addVolume({ draft }: Service, mount: Mount, source: string): void {
  const { field, kind, target } = mount
  // A bind mount hides what the image has at its target.
  const options = isLocal(mount) ? [...(isReadOnly(mount) ? ['ro'] : []), 'nocopy'] : mount.options
  draft.add('run.volumes', [source, target, options.join(',')].filter(Boolean).join(':'), field)
  if (kind !== 'host') draft.add('run.sharedVolumes', source.split('/')[0], field)
}

/** Lists the project's env files and the files of its secrets. */
function credentialFiles({ root }: Project, services: readonly Service[]): string[] {
  const items = services.flatMap(({ field }): Field[] => field.get('env_file')?.items() ?? [])
  const secrets = childOf(root.node, 'secrets')?.value
  const files = [...(secrets instanceof Map ? secrets.values() : [])].flatMap(secret => {
    const file = childOf(secret, 'file')
    return typeof file?.value === 'string' ? pathFrom(file.scope.directory, root.values.reveal(file.value)) : []
  })
  return [...items.flatMap(item => item.withValue({}).attempt(envFilePath) ?? []), ...files].map(path => resolve(path))
}

// Turns mounts into `run.volumes`, `run.files` and `run.tmpfs`. The project's files travel with the release.
import { readdir, stat } from 'node:fs/promises'
import { basename, posix, relative } from 'node:path'
import { credentialFilesIn, isComposeFile, isCredentialFile } from './credential-files.ts'
import { Field } from './field.ts'
import { addSecretFile } from './mounted-files.ts'
import { isReadOnly, type Mount, mountsOf, withInherited } from './mounts.ts'
import { volumeOfPath } from './names.ts'
import type { Project } from './project.ts'
import { pathBelow } from './read-file.ts'
import type { Service } from './service.ts'

const MAX_MOUNTS = 512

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

  /** `all` is in the order of dependencies. Services that are not `wanted` count too, so that no profile renames a volume. */
  constructor(
    private readonly project: Project,
    { all, wanted }: { readonly all: readonly Service[]; readonly wanted: readonly Service[] },
    private readonly credentialFiles: ReadonlySet<string>,
  ) {
    // A definition that only the other services use stops no deploy.
    const unnoted = { ...project, root: new Field(project.root.node, [], new Map()) }
    for (const service of all) {
      const mounts = withInherited(
        service,
        mountsOf(wanted.includes(service) ? project : unnoted, service),
        this.#mounts,
      )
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
    if (content === 'file' && (await isCredentialFile(this.credentialFiles, source)))
      return this.#addSecret(service, mount)
    const root = this.#roots.find(each => pathBelow(each.source, source) !== undefined)
    const volume = root && posix.join(this.#volumeOf(root), pathBelow(root.source, source)!)
    if (content === 'empty' && /\.\w{2,5}$/.test(basename(target)) && /\.\w{2,5}$/.test(basename(source)))
      field.warn(`there is no file ${this.#fromProject(source)}, so an empty directory is mounted, as under Compose`)
    // What other services write below a read-only directory must show in it.
    const inner = volume === undefined ? this.#roots.filter(each => pathBelow(source, each.source)) : []
    if (content !== 'empty') await this.#addFiles(service, mount, volume, inner)
    else if (inner.length === 0) addVolume(service, mount, volume ?? this.#volumeOf(mount))
    for (const each of inner) {
      const below = posix.join(target, pathBelow(source, each.source)!)
      if (!this.#isCovered(service, mount, below))
        await this.#readLocal(service, { ...mount, source: each.source, target: below })
    }
  }

  async #addFiles(service: Service, mount: Mount, volume: string | undefined, inner: readonly Mount[]): Promise<void> {
    const { draft } = service
    const { field, source, target } = mount
    const { files, keys } = await credentialFilesIn(this.credentialFiles, source)
    const pattern = (path: string): string => `/${path.replaceAll(/[\\*?[\]]/g, '\\$&')}`
    const exclude = [
      ...[...files, ...keys].map(pattern),
      ...inner.map(each => `${pattern(pathBelow(source, each.source)!)}/*`),
    ]
    const entry = { source: this.#fromProject(source), target, ...(exclude.length > 0 && { exclude: exclude.sort() }) }
    draft.add('run.files', volume ? { ...entry, volume, ...(isReadOnly(mount) && { readOnly: true }) } : entry, field)
    if (volume !== undefined) draft.add('run.sharedVolumes', volume.split('/')[0], field)
    const isShown = (path: string): boolean =>
      !this.#isCovered(service, mount, posix.join(target, path)) &&
      !inner.some(each => pathBelow(each.source, posix.join(source, path)) !== undefined)
    const missed = files.filter(path => !isComposeFile(path) && isShown(path))
    if (missed.length > 0)
      field.warn(
        `${missed.join(', ')} may hold credentials, and is left out; if the service reads it, mount that file by itself`,
      )
    for (const key of keys.filter(isShown))
      await this.#addSecret(service, { ...mount, source: posix.join(source, key), target: posix.join(target, key) })
  }

  #addSecret(service: Service, mount: Mount): Promise<void> {
    const { field, source, target } = mount
    const name = this.#fromProject(source)
    if (!isReadOnly(mount)) field.warn(`${name} may hold credentials, so it is mounted as a secret, which is read-only`)
    return addSecretFile(this.project, service, { field, path: source, name, target })
  }

  /** Whether another of the service's mounts lies over `path`, which is below the target of `mount`. */
  #isCovered({ name }: Service, mount: Mount, path: string): boolean {
    const isOver = ({ target }: Mount): boolean =>
      Boolean(pathBelow(mount.target, target)) && pathBelow(target, path) !== undefined
    return this.#mounts.get(name)!.some(isOver)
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

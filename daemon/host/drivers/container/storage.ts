// Gives the volumes and files of an app's containers their content, before the containers start.
import { existsSync } from 'node:fs'
import { mkdir, realpath, rm } from 'node:fs/promises'
import { join, posix } from 'node:path'
import pLimit from 'p-limit'
import { type Digest, FleetError, type RunSettings, sha256 } from '../../../../protocol/index.ts'
import { exclusively } from '../../../base/serial-queue.ts'
import type { ProgramInstance, RuntimeInit } from '../runtime.ts'
import { fillSecrets } from '../variables/secret-references.ts'
import { accessFor, fileAccessFor, hostOwner } from './access.ts'
import { fillVolume, imageMounts, type VolumeHost } from './image-volumes.ts'
import type { LoadedImage } from './images.ts'
import { findMemory, type MemoryFiles } from './memory-files.ts'
import { isWithin, type Mount, VOLUMES, volumeNameOf } from './mounts.ts'
import { fillIfEmpty, fillIfMissing } from './named-volumes.ts'
import { updateProjectVolume } from './project-volume.ts'
import { SharedVolumes } from './shared-volumes.ts'
import { SourceCopies } from './source-copies.ts'
import type { ContainerUser } from './user.ts'

const ROOT: ContainerUser = { uid: 0, gid: 0 }
/** The first user of a Linux machine, who owns a project's files under Compose. Images that are not root expect that. */
const DEVELOPER: ContainerUser = { uid: 1000, gid: 1000 }

/** A container that is about to start. */
export interface StorageUser {
  readonly image: LoadedImage
  readonly instance: ProgramInstance
  readonly user: ContainerUser
  readonly mounts: readonly Mount[]
}

export interface StorageInit extends RuntimeInit {
  /** The directory of the app's containers, which only the daemon can enter. */
  readonly records: string
  /** The name for temporary containers. */
  readonly scratch: string
  /** Whether the image's VOLUMEs are still with a container that an earlier fleetd started. */
  areImageVolumesHeld(): boolean
}

export class AppStorage {
  readonly shared: SharedVolumes
  readonly copies: SourceCopies
  private readonly data: string
  /** The app's containers share its volumes, so only one at a time may fill them. */
  private readonly oneFill = pLimit(1)
  /** The release whose files were last put into the app's volumes. */
  private applied: Digest | undefined

  constructor(private readonly init: StorageInit) {
    this.data = init.host.dataDirectory(init.layer)
    this.shared = new SharedVolumes(init.layer, this.data)
    this.copies = new SourceCopies(join(init.records, 'files'), join(init.directory, 'slots'))
  }

  /** Throws `refused` if this host cannot provide the mounts. Changes nothing. */
  async verify(mounts: readonly Mount[]): Promise<void> {
    await this.shared.verify(mounts)
    if (mounts.some(({ kind, file }) => kind === 'file' && file!.source === undefined)) await findMemory()
  }

  /** Does the work that need not wait for the old container to stop. */
  async stage({ image, instance, user, mounts }: StorageUser): Promise<void> {
    await mkdir(this.init.records, { recursive: true, mode: 0o700 })
    for (const { kind, file } of mounts) {
      if (kind !== 'file') continue
      if (file!.source === undefined) contentOf(file!, instance)
      else await this.copies.ensure(instance.slot, file!, fileAccessFor(image.engine, user, file!))
    }
  }

  /** Returns the mounts with those of the image's VOLUMEs, and with the path of each file. */
  prepare(container: StorageUser, memory: MemoryFiles, isMain: boolean): Promise<Mount[]> {
    const { image, instance, user, mounts } = container
    return this.oneFill(async () => {
      // A job of the current release must not take back the files of the next, whose pre-deploy command may be running.
      const keepsVersion = !isMain && instance.env.FLEET_IMAGE_CURRENT === instance.image
      if (!keepsVersion) this.applied = instance.image
      for (const mount of namedVolumesOf(mounts)) {
        if (mount.shared !== undefined) await this.shared.join(mount.shared, this.init.host.dataOwners, isMain)
        await this.fill(container, mount, keepsVersion)
      }
      // A one-off command must not create a volume whose data is still with the main container.
      const kept = this.init.areImageVolumesHeld() ? [] : imageMounts(image.layout.volumes, mounts)
      for (const { target } of kept) await fillVolume(await this.hostOf(container, this.data), target)
      const prepared: Mount[] = []
      for (const [position, mount] of mounts.entries()) {
        const file = mount.kind === 'file' ? mount.file : undefined
        const access = file && fileAccessFor(image.engine, user, file)
        if (file === undefined || access === undefined) prepared.push(mount)
        else if (file.source !== undefined)
          prepared.push({ ...mount, source: await this.copies.ensure(instance.slot, file, access, isMain) })
        else {
          const setting = { owner: access.owner, mode: access.modeOf({ type: 'file', mode: 0o444 }) }
          prepared.push({ ...mount, source: await memory.add(`${position}`, contentOf(file, instance), setting) })
        }
      }
      return [...prepared, ...kept]
    })
  }

  /**
   * Gives the current release its own files back, after a container of another release has run beside it. `containerOf` is
   * called only if that may be so. Returns whether it was.
   */
  async restore(image: Digest, run: RunSettings, containerOf: () => Promise<StorageUser>): Promise<boolean> {
    if (this.applied === image) return false
    this.applied = image
    if (run.files?.some(({ volume }) => volume !== undefined) !== true) return true
    await this.oneFill(async () => {
      const container = await containerOf()
      for (const mount of namedVolumesOf(container.mounts)) {
        const { shared, source, file } = mount
        const hasJoined = shared?.data.isUsedBy(shared.name, this.init.layer) ?? true
        if (file !== undefined && hasJoined && existsSync(join(shared?.data.path ?? this.data, source)))
          await this.fill(container, mount, false)
      }
    })
    return true
  }

  /** Makes the next start compare the project's files with those in the app's own volumes. */
  forgetFiles(): Promise<void> {
    this.applied = undefined
    return rm(join(this.init.records, VOLUMES), { recursive: true, force: true })
  }

  private async fill(container: StorageUser, mount: Mount, keepsVersion: boolean): Promise<void> {
    const { image, instance } = container
    const { shared, source, file } = mount
    // An app's own volumes are its user's, like the rest of FLEET_DATA.
    const isForUser = shared === undefined && container.user.uid !== 0
    const host = { ...(await this.hostOf(container, shared?.data.volumes ?? this.data)), isForUser }
    const path = posix.relative(shared === undefined ? '/' : `/${VOLUMES}`, source)
    const volume = { host, path, mount, layers: image.layout.layers.map(layer => join(instance.slot, layer)) }
    const create = (): Promise<void> =>
      file === undefined ? fillIfMissing(volume) : this.applySource(container, volume, keepsVersion)
    if (shared === undefined) return create()
    await exclusively(shared.data.volume(shared.name), async () => {
      const isNew = !existsSync(join(host.data, path))
      await create()
      // Each app has one chance to fill a volume, so that files which an app has deleted do not come back.
      const done = join(await shared.data.notesOf(shared.name, this.init.layer), sha256(Buffer.from(path)).slice(0, 16))
      if (existsSync(done)) return
      if (!isNew && file === undefined) await fillIfEmpty(volume, hostOwner(image.engine, ROOT).uid)
      await mkdir(done, { recursive: true })
    })
  }

  private async applySource(
    { image, instance, user, mounts }: StorageUser,
    { host, path, mount }: { readonly host: VolumeHost; readonly path: string; readonly mount: Mount },
    keepsVersion: boolean,
  ): Promise<void> {
    const { shared, target } = mount
    const file = mount.file!
    const skipped = await updateProjectVolume({
      root: host.data,
      path,
      records: shared?.data.recordsOf(shared.name) ?? join(this.init.records, VOLUMES),
      app: this.init.layer,
      slot: instance.slot,
      file,
      access: fileAccessFor(image.engine, shared !== undefined && user.uid === 0 ? DEVELOPER : user, file),
      mountPoints: mounts
        .filter(each => isWithin(each.target, target))
        .map(each => posix.relative(target, each.target)),
      keepsVersion,
    })
    if (skipped.length > 0)
      this.init.log.warn(
        { event: 'project-files-skipped', paths: skipped.slice(0, 10) },
        `cannot apply ${skipped.length} changes of ${file.source} to ${target}: the app has put a link, file or directory in their way`,
      )
  }

  private async hostOf({ image: { engine, name }, user }: StorageUser, data: string): Promise<VolumeHost> {
    const { scratch } = this.init
    return { engine, image: name, scratch, data: await realpath(data), access: accessFor(engine, user), user }
  }
}

/** A volume comes before the directories in it, and its `source` before a mount that would fill it from the image. */
const namedVolumesOf = (mounts: readonly Mount[]): Mount[] =>
  mounts
    .filter(mount => volumeNameOf(mount) !== undefined)
    .sort((a, b) => a.source.length - b.source.length || Number(b.file !== undefined) - Number(a.file !== undefined))

function contentOf({ content, secret }: NonNullable<Mount['file']>, instance: ProgramInstance): string {
  if (secret === undefined) return fillSecrets(content!, instance)
  if (Object.hasOwn(instance.secrets ?? {}, secret)) return instance.secrets![secret]!
  throw new FleetError('refused', `the release mounts the secret ${secret}, but has no such secret; deploy it again`)
}

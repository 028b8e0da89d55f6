// Keeps a writable `source` in step with the project, as `git pull` does below a bind mount: only the files that
// differ between two releases are written or removed. Apps may change the volume meanwhile, so no link is followed.
import { chownSync, rmdirSync, type Stats, unlinkSync } from 'node:fs'
import { mkdir, readFile, utimes } from 'node:fs/promises'
import { dirname, join, posix } from 'node:path'
import { setImmediate as nextTurn } from 'node:timers/promises'
import * as z from 'zod'
import { FleetError, parseJson, type settings, sha256 } from '../../../../protocol/index.ts'
import { type Entry, openBeneath, type PathHandle } from '../../../../rollout/index.ts'
import { writeDurably } from '../../../base/state/index.ts'
import { contentsOf, directoryId, isProjectFile, projectFileTime } from '../data/disk.ts'
import { makeDirectory } from '../slots/permissions.ts'
import type { FileAccess, Owner } from './access.ts'
import { type SourceArchive, withSourceArchive } from './source-archive.ts'

const DIRECTORY = 'directory'
/** The fingerprint of a path that an interrupted update may have changed. It differs from every other. */
const UNCERTAIN = '?'
const PATHS_PER_TURN = 256

const stateSchema = z.looseObject({
  /** The `directoryId` of the volume. */
  id: z.string().nullable(),
  /** The version of the source that was last applied in full. */
  version: z.string().optional(),
  /** The version that each app last started with. A restart of an app that is behind must not undo an update. */
  apps: z.array(z.tuple([z.string(), z.string()])),
  fingerprints: z.array(z.tuple([z.string(), z.string()])),
})
type State = z.infer<typeof stateSchema>

export interface ProjectVolume {
  /** The real path of a directory that no app can replace, and the volume's path below it. */
  readonly root: string
  readonly path: string
  /** A directory that only the daemon can enter. */
  readonly records: string
  readonly app: string
  readonly slot: string
  readonly file: settings.MountedFile
  readonly access: FileAccess
  /** Paths in the volume at which the container mounts something else. Removing one would unmount that. */
  readonly mountPoints: readonly string[]
  /** Whether to leave a volume alone that this app has started with before, in whichever version. */
  readonly keepsVersion: boolean
}

/** Applies the source to its volume. Returns the paths that it skipped because the app has put something in the way. */
export async function updateProjectVolume(volume: ProjectVolume): Promise<string[]> {
  const { root, path, records, app, slot, file, keepsVersion } = volume
  const stateFile = join(records, `project-${sha256(Buffer.from(path)).slice(0, 16)}.json`)
  const stored = stateSchema.safeParse(parseJson(await readFile(stateFile, 'utf8').catch(() => ''))).data
  const version = [file.digest, file.mode, file.uid, file.gid].join()
  const isSameVolume = stored?.id != null && stored.id === (await directoryId(join(root, path)))
  const apps = new Map(isSameVolume ? stored.apps : [])
  if (stored?.version !== undefined && (apps.get(app) === version || (keepsVersion && apps.has(app)))) return []
  const save = async (state: Pick<State, 'version' | 'fingerprints'>, id: string | null): Promise<void> => {
    await mkdir(dirname(stateFile), { recursive: true, mode: 0o700 })
    await writeDurably(stateFile, JSON.stringify({ ...stored, ...state, id, apps: [...apps] }))
    await utimes(stateFile, projectFileTime(), projectFileTime())
  }
  apps.set(app, version)
  if (isSameVolume && stored.version === version) return save(stored, stored.id).then(() => [])
  return withSourceArchive(slot, file, async archive => {
    const update = new Update(volume, archive, new Map(stored?.fingerprints))
    await update.plan(isSameVolume)
    await save({ version: undefined, fingerprints: update.whileApplying() }, isSameVolume ? stored.id : null)
    await update.apply()
    await save({ version, fingerprints: [...update.after] }, await directoryId(join(root, path)))
    return update.skipped
  }).catch((error: NodeJS.ErrnoException) => {
    if (error.code !== 'EACCES' && error.code !== 'EPERM') throw error
    throw new FleetError(
      'refused',
      `cannot apply ${file.source} to ${join(root, path)}: the container has given its files to another user; run fleetd as root`,
      { cause: error },
    )
  })
}

class Update {
  readonly after = new Map<string, string>()
  readonly skipped: string[] = []
  private readonly writes: Entry[] = []
  private removals: string[] = []
  /** Whether the volume has only what other mounts have left in it, such as their directories. */
  private isUnused = false

  constructor(
    private readonly volume: ProjectVolume,
    private readonly archive: SourceArchive,
    private readonly before: ReadonlyMap<string, string>,
  ) {}

  /** Unless the volume `isKnown`, as after a restore, it also gets each file that it lacks or that no app has changed. */
  async plan(isKnown: boolean): Promise<void> {
    const { root, path: top, file, access } = this.volume
    this.isUnused = !isKnown && (await contentsOf(join(root, top))) === 'none'
    for await (const entry of this.archive.entries()) {
      const { path } = entry
      const fingerprint =
        entry.type === 'directory'
          ? DIRECTORY
          : [await this.archive.hashOf(entry), access.modeOf(entry), file.uid, file.gid].join()
      this.after.set(path, fingerprint)
      const hasChanged = this.before.get(path) !== fingerprint
      const isDue = isKnown ? hasChanged : (hasChanged && this.before.has(path)) || this.isUntouched(entry)
      if (isDue) this.writes.push(entry)
    }
    const isDirectory = (fingerprint: string | undefined): boolean => fingerprint === DIRECTORY
    // Children come before their directory. An uncertain path may be of either type.
    this.removals = [...this.before]
      .filter(([path, was]) => !this.after.has(path) || isDirectory(was) !== isDirectory(this.after.get(path)))
      .map(([path]) => path)
      .filter(path => path !== '' && !this.volume.mountPoints.includes(path))
      .sort()
      .reverse()
  }

  whileApplying(): [string, string][] {
    const touched = [...this.removals, ...this.writes.map(({ path }) => path)]
    return [...new Map([...this.before, ...touched.map((path): [string, string] => [path, UNCERTAIN])])]
  }

  async apply(): Promise<void> {
    for (const [count, path] of this.removals.entries()) {
      if (count % PATHS_PER_TURN === 0) await nextTurn()
      this.remove(path)
    }
    for (const [count, entry] of this.writes.entries()) {
      if (count % PATHS_PER_TURN === 0) await nextTurn()
      if (await this.write(entry)) continue
      if (entry.path === '')
        throw new FleetError(
          'refused',
          `cannot mount ${this.volume.file.source}: ${join(this.volume.root, this.volume.path)} is not a ${entry.type} like it; name another volume, or move that away`,
        )
      this.skipped.push(entry.path)
    }
    await this.archive.sync(this.volume.root)
  }

  private isUntouched({ path, type }: Entry): boolean {
    const { root, path: top } = this.volume
    return type === 'directory' || (openBeneath(root, posix.join(top, path))?.use(isUnchanged) ?? true)
  }

  private remove(path: string): void {
    const { dir, base } = posix.parse(posix.join(this.volume.path, path))
    openBeneath(this.volume.root, dir)?.use(parent => {
      const found = parent.child(base)?.use(({ info }) => info)
      const was = this.before.get(path)
      if (found === undefined) return
      // What an app has put in the place of a directory stays, as does a directory that has its files.
      if (!found.isDirectory()) return was === DIRECTORY ? undefined : unlinkSync(parent.entry(base))
      if (this.after.get(path) !== DIRECTORY) removeIfEmpty(parent, base)
    })
  }

  /** Returns false if something of another type is in the way. */
  private async write(entry: Entry): Promise<boolean> {
    const { root, path, access } = this.volume
    const { dir, base } = posix.parse(posix.join(path, entry.path))
    const parent = openBeneath(root, dir, (above, name) =>
      makeDirectory(above, name, access.modeOf({ type: 'directory', mode: 0o755 }), this.ownerLike(above.info)),
    )
    const found = parent?.child(base)
    try {
      if (parent?.info.isDirectory() !== true) return false
      if (found !== undefined && found.info.isDirectory() !== (entry.type === 'directory')) return false
      const isTop = entry.path === ''
      const owner = isTop && found === undefined ? access.owner : this.ownerLike((found ?? parent).info)
      const setting = { owner, mode: access.modeOf(entry) }
      if (entry.type === 'directory') {
        if (found === undefined) makeDirectory(parent, base, setting.mode, owner)
        else if (isTop && access.owner !== undefined && found.info.uid === 0 && this.isUnused)
          chownSync(found.path, access.owner.uid, access.owner.gid)
      } else if (isTop && entry.type === 'file' && found?.info.isFile() && found.info.nlink === 1)
        await this.archive.overwrite(entry, found, setting)
      else await this.archive.write(entry, parent, base, setting)
      return true
    } finally {
      found?.close()
      parent?.close()
    }
  }

  /** Many images give their volumes to a user of their own, so a file gets the owner of what is there already. */
  private ownerLike({ uid, gid }: Stats): Owner | undefined {
    const { file, access } = this.volume
    if (access.owner === undefined) return undefined
    return {
      uid: file.uid === undefined ? uid : access.owner.uid,
      gid: file.gid === undefined ? gid : access.owner.gid,
    }
  }
}

const isUnchanged = ({ info }: PathHandle): boolean => isProjectFile(info)

function removeIfEmpty(parent: PathHandle, name: string): void {
  try {
    rmdirSync(parent.entry(name))
  } catch (error) {
    if (!['ENOTEMPTY', 'EBUSY'].includes((error as NodeJS.ErrnoException).code ?? '')) throw error
  }
}

// Makes FLEET_DATA and its volumes writable for a container's user, even if another user has written files there.
import { chownSync } from 'node:fs'
import { chmod, chown, mkdir, readFile, realpath, rm, stat, writeFile } from 'node:fs/promises'
import { dirname } from 'node:path'
import { FleetError, settings } from '../../../../protocol/index.ts'
import { PathHandle } from '../../../../rollout/index.ts'
import { isRoot } from '../process/accounts.ts'
import { changeTree } from '../slots/permissions.ts'
import type { Engine } from './engine.ts'
import { isOlderThan } from './find-engine.ts'
import { hostId, type IdMap, isMapped } from './id-map.ts'
import type { ContainerUser } from './user.ts'

/** The first podman whose `--userns=keep-id` takes a uid. */
const KEEP_ID_VERSION = '4.3'
const OPEN_TO_ALL = 0o777

/** A uid and gid as the host sees them. */
export interface Owner {
  readonly uid: number
  readonly gid: number
}

export interface Access {
  /** The owner and mode of the directories that the daemon creates. */
  readonly owner?: Owner
  readonly mode?: number
  /** The id mapping, set only if the container runs as root under Docker's userns-remap. */
  readonly rootOf?: IdMap
  readonly flags: readonly string[]
}

/** Decides how to give a container's user write access to its volumes. Throws `refused` if the engine cannot. */
export function accessFor(engine: Engine, user: ContainerUser): Access {
  if (engine.idMap !== undefined) return remappedAccess(engine.idMap, user)
  // Leave ownership alone if the container runs as root: such images often chown their directories to a service user.
  if (user.uid === 0) return { flags: [] }
  if (isRoot()) return { owner: user, flags: [] }
  if (engine.name === 'docker')
    return { mode: 0o2770, flags: [`--group-add=${engine.isRootless ? 0 : process.getegid?.()}`] }
  if (isOlderThan(engine, KEEP_ID_VERSION))
    throw new FleetError(
      'refused',
      `rootless podman ${engine.version} cannot give uid ${user.uid} write access to the container's volumes; ` +
        `upgrade to podman ${KEEP_ID_VERSION}, or set "user: root"`,
    )
  return { flags: [`--userns=keep-id:uid=${user.uid},gid=${user.gid}`] }
}

/** How to write the files of one entry of `run.files`. */
export interface FileAccess {
  /** Undefined if the daemon cannot give files away. */
  readonly owner: Owner | undefined
  /** The mode for an entry of the release. */
  modeOf(entry: { readonly type: 'file' | 'directory' | 'symlink'; readonly mode?: number }): number
}

export function fileAccessFor(engine: Engine, user: ContainerUser, file: settings.MountedFile): FileAccess {
  const { uid = user.uid, gid = user.gid } = file
  // Under podman, the daemon's own files are those of the container's user. Otherwise the mode has to stand in for the
  // owner, which is safe because the host's other users cannot enter the directories above.
  const isOwner = isRoot() || (uid === user.uid && (engine.name === 'podman' || (uid === 0 && !engine.idMap)))
  return {
    owner: isRoot() ? hostOwner(engine, { uid, gid }) : undefined,
    modeOf({ type, mode = 0o777 }) {
      const wanted = (type === 'file' ? settings.modeOf(file) : undefined) ?? mode & 0o755
      return isOwner ? wanted : wanted | ((wanted >> 6) * 0o011)
    },
  }
}

/** Maps ids in a container to those on the host. Throws `refused` if the engine has none for them. */
export function hostOwner({ idMap: map }: Pick<Engine, 'idMap'>, user: ContainerUser): Owner {
  if (map === undefined) return user
  const [uid, gid] = [hostId(map.uids, user.uid), hostId(map.gids, user.gid)]
  if (uid === undefined || gid === undefined)
    throw new FleetError(
      'refused',
      `Docker's userns-remap has no host ids mapped for container user ${user.uid}:${user.gid}; ` +
        'set "user" to a lower uid and gid, or widen the ranges in /etc/subuid and /etc/subgid',
    )
  return { uid, gid }
}

function remappedAccess(map: IdMap, user: ContainerUser): Access {
  const owner = hostOwner({ idMap: map }, user)
  // Make the data world-writable: a non-root daemon can neither chown it nor share a group with the container.
  if (!isRoot()) return { mode: OPEN_TO_ALL, flags: [] }
  return { owner, ...(user.uid === 0 ? { rootOf: map } : {}), flags: [] }
}

/** Manages the ownership and permissions of an app's data directory (FLEET_DATA). */
export class AppData {
  /**
   * `record` is the path of a file that remembers which uid owns all of the app's data. The file is deleted whenever
   * another user may write to the data directory.
   */
  constructor(
    readonly path: string,
    private readonly record: string,
  ) {}

  /**
   * Makes all of the app's data writable for a container, and returns the directory's real path. The caller must stop
   * the app's old container first.
   */
  async takeOver(access: Access): Promise<string> {
    const real = await this.open(access)
    const { owner, rootOf } = access
    const top = await stat(real)
    if (owner !== undefined && rootOf === undefined) {
      if (top.uid === owner.uid && (await this.isOwnedBy(owner))) return real
      await this.forgetOwner()
      await changeOwners(real, ({ uid }) => (uid === owner.uid ? undefined : owner))
      // Ignore a failed write, as on a full disk: the next start just changes the owners again.
      await writeFile(this.record, String(owner.uid), { mode: 0o600 }).catch(() => undefined)
      return real
    }
    await this.forgetOwner()
    if (rootOf !== undefined && remapped(rootOf, top) !== undefined)
      await changeOwners(real, found => remapped(rootOf, found))
    return real
  }

  /**
   * Prepares the data directory for a one-off container, without changing the owners of existing files. Returns the
   * directory's real path.
   */
  async share(access: Access): Promise<string> {
    const { owner, rootOf } = access
    if (owner === undefined || rootOf !== undefined || !(await this.isOwnedBy(owner))) await this.forgetOwner()
    return this.open(access)
  }

  private async open({ owner, mode }: Access): Promise<string> {
    const isNew = (await mkdir(this.path, { recursive: true, mode: 0o700 })) !== undefined
    // Resolve symlinks, because the operator may have moved the directory to another disk.
    const real = await realpath(this.path)
    if (isNew && owner !== undefined) await chown(real, owner.uid, owner.gid)
    if (mode === OPEN_TO_ALL) await assertEnclosed(real)
    if (mode !== undefined) await setMode(real, mode)
    return real
  }

  private async isOwnedBy({ uid }: Owner): Promise<boolean> {
    return (await readFile(this.record, 'utf8').catch(() => undefined)) === String(uid)
  }

  forgetOwner(): Promise<void> {
    return rm(this.record, { force: true })
  }
}

/** Sets a mode. On failure, retries without setgid, which fleetd's systemd unit forbids and containers do not need. */
export const setMode = (path: string, mode: number): Promise<void> =>
  chmod(path, mode).catch(() => chmod(path, mode & 0o777))

/**
 * Maps the owner of a file written before userns-remap was enabled into the remapped ranges, so that the image's users
 * keep their files. Returns undefined if the owner is already mapped.
 */
function remapped({ uids, gids }: IdMap, { uid, gid }: Owner): Owner | undefined {
  const into = (ranges: IdMap['uids'], id: number): number =>
    isMapped(ranges, id) ? id : (hostId(ranges, id) ?? hostId(ranges, 0)!)
  return isMapped(uids, uid) && isMapped(gids, gid) ? undefined : { uid: into(uids, uid), gid: into(gids, gid) }
}

/**
 * Changes owners recursively, without following symlinks. `top` is changed last, so that an interrupted run can be
 * detected and repeated: `top` then still has its old owner.
 */
async function changeOwners(top: string, ownerFor: (found: Owner) => Owner | undefined): Promise<void> {
  const change = ({ path, info }: PathHandle): void => {
    const owner = ownerFor(info)
    if (owner !== undefined) chownSync(path, owner.uid, owner.gid)
  }
  const root = PathHandle.open(top)
  await changeTree(root, entry => {
    if (entry !== root) change(entry)
  })
  PathHandle.open(top)?.use(change)
}

/** Throws `refused` unless a directory above `path` keeps the host's other users out. */
async function assertEnclosed(path: string): Promise<void> {
  for (let above = dirname(path); above !== '/'; above = dirname(above))
    if (((await stat(above)).mode & 0o011) === 0) return
  throw new FleetError(
    'refused',
    `cannot mount ${path} safely: it must be writable for all users, because Docker uses userns-remap and fleetd is not root; ` +
      `block other users' access to its parent directory with "chmod 700 ${dirname(path)}"`,
  )
}

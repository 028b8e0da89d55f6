// Makes FLEET_DATA and its volumes writable for a container's user, also after another user has written there.
import { chownSync } from 'node:fs'
import { chmod, chown, mkdir, readFile, realpath, rm, stat, writeFile } from 'node:fs/promises'
import { dirname } from 'node:path'
import { FleetError } from '../../../../protocol/index.ts'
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

/** Ids on the host. */
interface Owner {
  readonly uid: number
  readonly gid: number
}

export interface Access {
  /** The owner and mode of the directories that the daemon creates. */
  readonly owner?: Owner
  readonly mode?: number
  /** Set for the root of a container whose ids are remapped. */
  readonly rootOf?: IdMap
  readonly flags: readonly string[]
}

/** Throws `refused` if the engine cannot run a container as this user. */
export function accessFor(engine: Engine, user: ContainerUser): Access {
  if (engine.idMap !== undefined) return remappedAccess(engine.idMap, user)
  // An image that starts as root hands its directories to its service user itself, and that must not be undone.
  if (user.uid === 0) return { flags: [] }
  if (isRoot()) return { owner: user, flags: [] }
  if (engine.name === 'docker')
    return { mode: 0o2770, flags: [`--group-add=${engine.isRootless ? 0 : process.getegid?.()}`] }
  if (isOlderThan(engine, KEEP_ID_VERSION))
    throw new FleetError(
      'refused',
      `rootless podman ${engine.version} cannot give uid ${user.uid} its volumes; ` +
        `upgrade to podman ${KEEP_ID_VERSION}, or set "user: root"`,
    )
  return { flags: [`--userns=keep-id:uid=${user.uid},gid=${user.gid}`] }
}

function remappedAccess(map: IdMap, user: ContainerUser): Access {
  const [uid, gid] = [hostId(map.uids, user.uid), hostId(map.gids, user.gid)]
  if (uid === undefined || gid === undefined)
    throw new FleetError(
      'refused',
      `Docker's userns-remap has no ids for user ${user.uid}:${user.gid}; ` +
        'set "user" to lower ones, or widen the ranges in /etc/subuid and /etc/subgid',
    )
  // The daemon can neither give files away nor share a group with the container.
  if (!isRoot()) return { mode: OPEN_TO_ALL, flags: [] }
  return { owner: { uid, gid }, ...(user.uid === 0 ? { rootOf: map } : {}), flags: [] }
}

/** An app's FLEET_DATA. */
export class AppData {
  /** `record`: a file with the uid that owns all of it. It is missing once another user may have written there. */
  constructor(
    readonly path: string,
    private readonly record: string,
  ) {}

  /** Makes all of it writable for a container, while no other one serves. Returns its real path. */
  async takeOver(access: Access): Promise<string> {
    const real = await this.open(access)
    const { owner, rootOf } = access
    const top = await stat(real)
    if (owner !== undefined && rootOf === undefined) {
      if (top.uid === owner.uid && (await this.isOwnedBy(owner))) return real
      await this.forgetOwner()
      await changeOwners(real, ({ uid }) => (uid === owner.uid ? undefined : owner))
      // On a full disk the next start only repeats the work.
      await writeFile(this.record, String(owner.uid), { mode: 0o600 }).catch(() => undefined)
      return real
    }
    await this.forgetOwner()
    if (rootOf !== undefined && remapped(rootOf, top) !== undefined)
      await changeOwners(real, found => remapped(rootOf, found))
    return real
  }

  /** For a container beside the one that serves: nothing that exists changes its owner. Returns its real path. */
  async share(access: Access): Promise<string> {
    const { owner, rootOf } = access
    if (owner === undefined || rootOf !== undefined || !(await this.isOwnedBy(owner))) await this.forgetOwner()
    return this.open(access)
  }

  private async open({ owner, mode }: Access): Promise<string> {
    const isNew = (await mkdir(this.path, { recursive: true, mode: 0o700 })) !== undefined
    // The operator may have moved it to another disk and left a link.
    const real = await realpath(this.path)
    if (isNew && owner !== undefined) await chown(real, owner.uid, owner.gid)
    if (mode === OPEN_TO_ALL) await assertEnclosed(real)
    if (mode !== undefined) await setMode(real, mode)
    return real
  }

  private async isOwnedBy({ uid }: Owner): Promise<boolean> {
    return (await readFile(this.record, 'utf8').catch(() => undefined)) === String(uid)
  }

  private forgetOwner(): Promise<void> {
    return rm(this.record, { force: true })
  }
}

/** The systemd unit forbids the setgid bit, and the container can write without it. */
export const setMode = (path: string, mode: number): Promise<void> =>
  chmod(path, mode).catch(() => chmod(path, mode & 0o777))

/** Moves the ids of a file from before the remapping into its ranges, so that the image's users keep their files. */
function remapped({ uids, gids }: IdMap, { uid, gid }: Owner): Owner | undefined {
  const into = (ranges: IdMap['uids'], id: number): number =>
    isMapped(ranges, id) ? id : (hostId(ranges, id) ?? hostId(ranges, 0)!)
  return isMapped(uids, uid) && isMapped(gids, gid) ? undefined : { uid: into(uids, uid), gid: into(gids, gid) }
}

/** Follows no link. The top comes last, so that a change that was interrupted is done again. */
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
    `under Docker's userns-remap, a fleetd that is not root has to make ${path} writable for all users; ` +
      `keep them out with "chmod 700 ${dirname(path)}"`,
  )
}

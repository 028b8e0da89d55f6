import { chmodSync, chownSync, mkdirSync } from 'node:fs'
import { chown, mkdir, realpath, stat } from 'node:fs/promises'
import { basename, dirname } from 'node:path'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { FleetError } from '../../../../protocol/index.ts'
import { openBeneath, PathHandle, walkExclusive } from '../../../../rollout/index.ts'
import type { Account } from '../process/accounts.ts'

// Sets a program's permissions on its read-only slot and its data directory. `owner` is undefined for a program that
// runs as the daemon's user. Links are never followed: the program may have planted them.

type Owner = Pick<Account, 'uid' | 'gid'> | undefined

/** A directory walk yields to the event loop after this many entries. */
const WALK_BATCH = 128

export async function changeTree(start: PathHandle | undefined, change: (entry: PathHandle) => void): Promise<void> {
  let count = 0
  for (const [entry] of walkExclusive(start)) {
    change(entry)
    if (++count % WALK_BATCH === 0) await nextTurn()
  }
}

/** Guesses from the name whether a path is a file (`nginx.pid`) or a directory (`tmp`, `.cache`, `conf.d/`). */
const looksLikeFile = (path: string): boolean => !path.endsWith('/') && /^[^.].*\.\w+$/.test(basename(path))

/**
 * Lets the program write to paths in its slot. A missing `writable` directory is created. For any other missing path,
 * the parent directory is made writable, so that the program can create the path itself.
 */
export async function openPaths(
  slot: string,
  paths: { readonly writable: readonly string[]; readonly ignored: readonly string[] },
  owner: Owner,
): Promise<void> {
  for (const path of paths.writable) await openPath(slot, path, !looksLikeFile(path), owner)
  for (const path of paths.ignored) await openPath(slot, path, false, owner)
}

async function openPath(slot: string, path: string, create: boolean, owner: Owner): Promise<void> {
  const name = basename(path)
  const target = openBeneath(slot, dirname(path), makeSealedDirectory)?.use(parent => {
    // Skip a path that leads out of the slot or through a file.
    if (!parent.info.isDirectory()) return undefined
    const found = parent.child(name)?.use(({ info }) => info)
    if (found === undefined && create) makeSealedDirectory(parent, name)
    // For a file, make the parent directory writable too, so that the program can delete or rename the file.
    else if (found?.isDirectory() !== true) openDirectory(parent, owner)
    return parent.child(name)
  })
  await changeTree(target, ({ path, info }) => {
    if (owner !== undefined && info.uid !== owner.uid) chownSync(path, owner.uid, owner.gid)
    if ((info.mode & 0o200) === 0 && !info.isSymbolicLink()) chmodSync(path, (info.mode & 0o777) | 0o200)
  })
}

/** Creates a read-only directory, even if its parent is read-only. */
function makeSealedDirectory(parent: PathHandle, name: string): void {
  const mode = parent.info.mode & 0o7777
  chmodSync(parent.path, mode | 0o200)
  try {
    makeDirectory(parent, name, 0o555, undefined)
  } finally {
    chmodSync(parent.path, mode)
  }
}

export function makeDirectory(parent: PathHandle, name: string, mode: number, owner: Owner): void {
  mkdirSync(parent.entry(name))
  parent.child(name)?.use(({ path, info }) => {
    if (!info.isDirectory()) return
    chmodSync(path, mode)
    if (owner !== undefined) chownSync(path, owner.uid, owner.gid)
  })
}

/**
 * Makes a directory writable for the program's user, `owner`. If another user owns the directory, also sets the sticky
 * bit, so that the program cannot replace the image's files.
 */
function openDirectory({ path, info }: PathHandle, owner: Owner): void {
  if (owner === undefined || info.uid === owner.uid) return chmodSync(path, (info.mode & 0o777) | 0o200)
  chownSync(path, info.uid, owner.gid)
  chmodSync(path, (info.mode & 0o777) | 0o1230)
}

/** Whether a user other than `uid` owns `path`. False if the path is missing. */
export const belongsToAnother = (path: string, { uid }: Pick<Account, 'uid'>): Promise<boolean> =>
  stat(path).then(
    info => info.uid !== uid,
    () => false,
  )

/** Creates FLEET_DATA, and chowns its contents if the program's user has changed. */
export async function prepareData(path: string, owner: Owner): Promise<void> {
  await mkdir(path, { recursive: true, mode: 0o700 })
  if (owner === undefined) return
  // Resolve symlinks, because the operator may have moved the data directory to another disk.
  const real = await realpath(path)
  if ((await stat(real)).uid === owner.uid) return
  const root = PathHandle.open(real)
  await changeTree(root, entry => {
    if (entry !== root) chownSync(entry.path, owner.uid, owner.gid)
  })
  // Chown the top directory last, so that an interrupted change of ownership is detected and repeated.
  await chown(real, owner.uid, owner.gid)
}

/** Throws `refused` if the user lacks search permission on any ancestor of `path`. */
export async function assertReachable(path: string, { name, uid, gid }: Account): Promise<void> {
  if (uid === 0) return
  for (let above = dirname(await realpath(path)); above !== '/'; above = dirname(above)) {
    const info = await stat(above)
    const search = info.uid === uid ? 0o100 : info.gid === gid ? 0o010 : 0o001
    if ((info.mode & search) === 0)
      throw new FleetError(
        'refused',
        `user ${name} cannot enter ${above}, a parent of the data directory; run "chmod o+x ${above}", or use another --data-dir`,
      )
  }
}

import type { Stats } from 'node:fs'
import { chmod, lchown, lstat, mkdir, readdir, realpath, stat } from 'node:fs/promises'
import { basename, dirname, join } from 'node:path'
import { FleetError } from '../../../../protocol/index.ts'
import type { Account } from '../process/accounts.ts'

// What a program may read and write in its sealed slot and its data directory. `owner` is undefined for a program that
// runs as the daemon's user. Symbolic links are never followed: the program may have planted them.

type Owner = Pick<Account, 'uid' | 'gid'> | undefined

const find = (path: string): Promise<Stats | undefined> => lstat(path).catch(() => undefined)

async function walk(path: string, visit: (path: string, info: Stats) => Promise<void>): Promise<void> {
  const info = await find(path)
  if (info === undefined) return
  await visit(path, info)
  if (info.isDirectory()) for (const name of await readdir(path)) await walk(join(path, name), visit)
}

/** `nginx.pid` is taken for a file; `tmp`, `.cache` and `conf.d/` for directories. */
const looksLikeFile = (path: string): boolean => !path.endsWith('/') && /^[^.].*\.\w+$/.test(basename(path))

/**
 * Lets the program write to paths of its slot. A missing `writable` directory is created. For any other missing path,
 * the directory above it is opened, so that the program can create a file or a directory there itself.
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
  const parts = path.split('/').filter(part => part !== '')
  let parent = slot
  for (const part of parts.slice(0, -1)) {
    parent = join(parent, part)
    const info = await find(parent)
    if (info === undefined) await makeDirectoryIn(parent)
    // The path leads out of the slot, or through a file. Neither is ours to open.
    else if (!info.isDirectory()) return
  }
  const target = join(slot, ...parts)
  const info = await find(target)
  if (info === undefined && create) await makeDirectoryIn(target)
  // Programs delete and rename their files, which takes the directory.
  else if (info?.isDirectory() !== true) await openDirectory(parent, owner)
  await walk(target, async (each, found) => {
    if (owner !== undefined && found.uid !== owner.uid) await lchown(each, owner.uid, owner.gid)
    if ((found.mode & 0o200) === 0 && !found.isSymbolicLink()) await chmod(each, (found.mode & 0o777) | 0o200)
  })
}

/** Makes a read-only directory, also where the one above it is sealed. */
async function makeDirectoryIn(path: string): Promise<void> {
  const mode = (await lstat(dirname(path))).mode & 0o7777
  await chmod(dirname(path), mode | 0o200)
  try {
    await mkdir(path)
    await chmod(path, 0o555)
  } finally {
    await chmod(dirname(path), mode)
  }
}

/** With the sticky bit, another user can add entries to the directory and cannot replace those of the image. */
async function openDirectory(path: string, owner: Owner): Promise<void> {
  const info = await lstat(path)
  if (owner === undefined || info.uid === owner.uid) return chmod(path, (info.mode & 0o777) | 0o200)
  await lchown(path, info.uid, owner.gid)
  await chmod(path, (info.mode & 0o777) | 0o1230)
}

/** False if `path` is missing. */
export const belongsToAnother = (path: string, { uid }: Pick<Account, 'uid'>): Promise<boolean> =>
  stat(path).then(
    info => info.uid !== uid,
    () => false,
  )

/** Creates FLEET_DATA, and hands its content over when the program's user has changed. */
export async function prepareData(path: string, owner: Owner): Promise<void> {
  await mkdir(path, { recursive: true, mode: 0o700 })
  if (owner === undefined) return
  // The operator may have moved it to another disk and left a link.
  const real = await realpath(path)
  if ((await stat(real)).uid === owner.uid) return
  for (const name of await readdir(real)) await walk(join(real, name), each => lchown(each, owner.uid, owner.gid))
  // Last, so that a hand-over that was interrupted is done again.
  await lchown(real, owner.uid, owner.gid)
}

/** Throws `refused` if a directory above `path` keeps the user out. */
export async function assertReachable(path: string, { name, uid, gid }: Account): Promise<void> {
  if (uid === 0) return
  for (let above = dirname(await realpath(path)); above !== '/'; above = dirname(above)) {
    const info = await stat(above)
    const search = info.uid === uid ? 0o100 : info.gid === gid ? 0o010 : 0o001
    if ((info.mode & search) === 0)
      throw new FleetError(
        'refused',
        `user ${name} cannot enter ${above}, which holds the data directory; run "chmod o+x ${above}", or use another --data-dir`,
      )
  }
}

import { chmod, lstat, open, readdir } from 'node:fs/promises'
import { join } from 'node:path'

/**
 * Mode masks. Directories also lose an inherited set-group-id bit, which is not in the image and would count as drift.
 */
const NO_WRITE = { directory: 0o0555, file: 0o7555, other: 0o7555 }

/** Makes a directory tree read-only and syncs it to disk. Slots are replaced, never edited. Rejects if aborted. */
export const seal = (path: string, signal: AbortSignal): Promise<void> =>
  walk(path, 'children-first', async (entry, kind, mode) => {
    signal.throwIfAborted()
    // The owner needs read permission to run, scan and sync the entry.
    await chmod(entry, (mode & NO_WRITE[kind]) | (kind === 'directory' ? 0o500 : 0o400))
    if (kind !== 'other') await sync(entry)
  })

/** Makes the parts of a sealed tree that this user owns removable. Does nothing if the tree is missing. */
export const unseal = (path: string): Promise<void> =>
  walk(path, 'parent-first', async (entry, kind, mode) => {
    if (kind !== 'directory') return
    await chmod(entry, mode | 0o700).catch((error: NodeJS.ErrnoException) => {
      // A program that runs as another user created this directory. The rest can still be removed.
      if (error.code !== 'EPERM') throw error
    })
  })

/** Makes a sealed tree writable by its owner, for a hotfix. */
export const makeWritable = (path: string): Promise<void> =>
  walk(path, 'parent-first', async (entry, kind, mode) => {
    if (kind !== 'other') await chmod(entry, (mode & 0o7777) | (kind === 'directory' ? 0o700 : 0o200))
  })

type Kind = 'directory' | 'file' | 'other'

/** Visits everything but symbolic links, which have no mode of their own and whose targets are not ours. */
async function walk(
  path: string,
  order: 'children-first' | 'parent-first',
  visit: (path: string, kind: Kind, mode: number) => Promise<void>,
): Promise<void> {
  const info = await lstat(path).catch((error: NodeJS.ErrnoException) => {
    if (error.code === 'ENOENT') return undefined
    throw error
  })
  if (info === undefined || info.isSymbolicLink()) return
  const kind = info.isDirectory() ? 'directory' : info.isFile() ? 'file' : 'other'
  if (kind !== 'directory') return visit(path, kind, info.mode)
  if (order === 'parent-first') await visit(path, kind, info.mode)
  for (const name of await readdir(path)) await walk(join(path, name), order, visit)
  if (order === 'children-first') await visit(path, kind, info.mode)
}

async function sync(path: string): Promise<void> {
  const handle = await open(path, 'r')
  try {
    await handle.sync()
  } finally {
    await handle.close()
  }
}

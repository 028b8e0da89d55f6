import { spawn } from 'node:child_process'
import { lstat } from 'node:fs/promises'
import { run } from './seal.job.ts'
import type { Changes } from './slot-builder.ts'
import { FEW_ENTRIES, hasFewEntries } from './small-work.ts'
import { runTask, type Task } from './tree-tasks.ts'

// Operations on a whole directory tree. They never follow symbolic links, and do nothing if the tree is missing.

const isMissing = (root: string): Promise<boolean> =>
  lstat(root).then(
    () => false,
    (error: NodeJS.ErrnoException) => error.code === 'ENOENT',
  )

async function start(task: Task, signal = new AbortController().signal): Promise<boolean> {
  if (await isMissing(task.root)) return false
  return (await (isQuick(task) ? runTask : run)(task, {}, signal)) === true
}

function isQuick(task: Task): boolean {
  if (task.action === 'seal-changes') return task.changes.directories.length <= FEW_ENTRIES
  return task.action !== 'unshare' && task.action !== 'open' && hasFewEntries(task.root)
}

/**
 * Makes a tree read-only, since a slot must never be edited, and syncs it to disk. Given the `changes` of unpacking,
 * it visits only those. Rejects if aborted.
 */
export async function seal(
  root: string,
  signal: AbortSignal,
  changes?: Changes,
): Promise<{ readonly hasPrivateFiles: boolean }> {
  const task: Task = changes === undefined ? { action: 'seal', root } : { action: 'seal-changes', root, changes }
  return { hasPrivateFiles: await start(task, signal) }
}

/** Makes a sealed tree removable, and revokes other users' access where the daemon has permission to. */
export const unseal = async (root: string): Promise<void> => void (await start({ action: 'unseal', root }))

/** Deletes as much of a sealed tree as it can, and throws if anything is left. */
export async function erase(root: string): Promise<void> {
  // GNU rm is safe if another user swaps a directory for a link during the delete, but BusyBox rm is not. So the first
  // attempt passes --preserve-root, which BusyBox rejects. BusyBox rm deletes only on the second attempt, after
  // `unseal` has locked other users out.
  if ((await isMissing(root)) || (await remove(root, '--preserve-root')) === undefined) return
  await unseal(root).catch(() => undefined)
  const failure = await remove(root)
  if (failure !== undefined) throw new Error(`cannot delete ${root}: ${failure}`)
}

/** Runs `rm -rf`. Resolves to undefined on success, and to the first line of the error output on failure. */
function remove(root: string, ...flags: string[]): Promise<string | undefined> {
  return new Promise(resolve => {
    const child = spawn('/bin/rm', ['-rf', ...flags, '--', root], { stdio: ['ignore', 'ignore', 'pipe'] })
    let firstError = ''
    child.stderr.on('data', text => {
      firstError ||= String(text).split('\n', 1)[0]!
    })
    child
      .on('error', ({ message }) => resolve(message))
      .on('close', code => resolve(code === 0 ? undefined : firstError))
  })
}

/** Replaces each file that the tree shares with another slot by a copy. */
export const unshare = async (root: string): Promise<void> => void (await start({ action: 'unshare', root }))

/** Makes a sealed tree writable by its owner, for a hotfix. Files shared with another slot become copies. */
export const makeWritable = async (root: string): Promise<void> => void (await start({ action: 'open', root }))

/** Chowns private files, such as keys, to the program's user. The daemon keeps ownership of all other files. */
export const chownPrivateFiles = async (root: string, { uid, gid }: { uid: number; gid: number }): Promise<void> =>
  void (await start({ action: 'chown', root, uid, gid }))

/** Whether any sealed file was made writable, chowned while shared with another slot, or modified after `sinceMs`. */
export const isEditedSince = (root: string, sinceMs: number): Promise<boolean> =>
  start({ action: 'find-edit', root, sinceMs })

import { lstat } from 'node:fs/promises'
import { run, type Task } from './seal.job.ts'

// Changes to a whole directory tree. None follows a symbolic link, and each does nothing if the tree is missing.

async function start(task: Task, signal = new AbortController().signal): Promise<boolean> {
  const isMissing = await lstat(task.root).then(
    () => false,
    (error: NodeJS.ErrnoException) => error.code === 'ENOENT',
  )
  return !isMissing && (await run(task, {}, signal)) === true
}

/** Makes a tree read-only and syncs it to disk. Slots are replaced, never edited. Rejects if aborted. */
export const seal = async (root: string, signal: AbortSignal): Promise<void> =>
  void (await start({ action: 'seal', root }, signal))

/** Makes the parts of a sealed tree that this user owns removable. */
export const unseal = async (root: string): Promise<void> => void (await start({ action: 'unseal', root }))

/** Deletes a sealed tree. */
export const erase = async (root: string): Promise<void> => void (await start({ action: 'erase', root }))

/** Replaces each file that the tree shares with another slot by a copy. */
export const unshare = async (root: string): Promise<void> => void (await start({ action: 'unshare', root }))

/** Makes a sealed tree writable by its owner, for a hotfix. It shares no file afterwards. */
export const makeWritable = async (root: string): Promise<void> => void (await start({ action: 'open', root }))

/** Hands the files that only their owner may read, such as keys, to the program's user. The rest stays the daemon's. */
export const handOverPrivateFiles = async (root: string, { uid, gid }: { uid: number; gid: number }): Promise<void> =>
  void (await start({ action: 'hand-over', root, uid, gid }))

/** Whether one of the daemon's files in a sealed tree was made writable, or written to after `sinceMs`. */
export const isEditedSince = (root: string, sinceMs: number): Promise<boolean> =>
  start({ action: 'find-edit', root, sinceMs })

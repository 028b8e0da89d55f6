import { spawn } from 'node:child_process'
import { lstat } from 'node:fs/promises'
import { run } from './seal.job.ts'
import { hasFewEntries } from './small-work.ts'
import { runTask, type Task } from './tree-tasks.ts'

// Changes to a whole directory tree. None follows a symbolic link, and each does nothing if the tree is missing.

const isMissing = (root: string): Promise<boolean> =>
  lstat(root).then(
    () => false,
    (error: NodeJS.ErrnoException) => error.code === 'ENOENT',
  )

async function start(task: Task, signal = new AbortController().signal): Promise<boolean> {
  if (await isMissing(task.root)) return false
  const copiesFiles = task.action === 'unshare' || task.action === 'open'
  return (await (!copiesFiles && hasFewEntries(task.root) ? runTask : run)(task, {}, signal)) === true
}

/** Makes a tree read-only and syncs it to disk. Slots are replaced, never edited. Rejects if aborted. */
export async function seal(root: string, signal: AbortSignal): Promise<{ readonly hasPrivateFiles: boolean }> {
  return { hasPrivateFiles: await start({ action: 'seal', root }, signal) }
}

/** Makes a sealed tree removable, and keeps other users from changing it, as far as this user may. */
export const unseal = async (root: string): Promise<void> => void (await start({ action: 'unseal', root }))

/** Deletes as much of a sealed tree as it can, and throws if anything is left. */
export async function erase(root: string): Promise<void> {
  // GNU's rm is not misled by a directory that another user replaces with a link meanwhile. BusyBox's is, and since it
  // rejects this flag, it gets the tree only after other users have lost their access.
  if ((await isMissing(root)) || (await remove(root, '--preserve-root')) === undefined) return
  await unseal(root).catch(() => undefined)
  const failure = await remove(root)
  if (failure !== undefined) throw new Error(`cannot delete ${root}: ${failure}`)
}

/** Resolves to the first complaint, if it fails. */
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

/** Makes a sealed tree writable by its owner, for a hotfix. It shares no file afterwards. */
export const makeWritable = async (root: string): Promise<void> => void (await start({ action: 'open', root }))

/** Hands the files that only their owner may read, such as keys, to the program's user. The rest stays the daemon's. */
export const handOverPrivateFiles = async (root: string, { uid, gid }: { uid: number; gid: number }): Promise<void> =>
  void (await start({ action: 'hand-over', root, uid, gid }))

/** Whether a sealed file was made writable, given away while it is shared, or written to after `sinceMs`. */
export const isEditedSince = (root: string, sinceMs: number): Promise<boolean> =>
  start({ action: 'find-edit', root, sinceMs })

import { spawn } from 'node:child_process'
import { randomUUID } from 'node:crypto'
import { once } from 'node:events'
import * as fs from 'node:fs'
import { release } from 'node:os'
import { basename, dirname } from 'node:path'
import { promisify } from 'node:util'
import { isPrivate } from '../../../protocol/tree/index.ts'
import { parentOf } from './entries.ts'
import { namesBelow, openBeneath, PathHandle, walk, walkExclusive } from './path-handle.ts'
import type { Changes } from './slot-builder.ts'
import { FEW_ENTRIES } from './small-work.ts'
import { SparseWriter } from './sparse.ts'

/** An operation on a directory tree. Each action is documented in seal.ts. */
export type Task = { readonly root: string } & (
  | { readonly action: 'seal' | 'unseal' | 'unshare' | 'open' }
  | { readonly action: 'seal-changes'; readonly changes: Changes }
  | { readonly action: 'chown'; readonly uid: number; readonly gid: number }
  | { readonly action: 'find-edit'; readonly sinceMs: number }
)

const COPY_BYTES = 1024 * 1024

const fsync = promisify(fs.fsync)

export async function runTask(task: Task, _daemon: object, signal: AbortSignal): Promise<boolean | undefined> {
  const { root } = task
  signal.throwIfAborted()
  if (task.action === 'find-edit') return hasEdit(root, task.sinceMs)
  if (task.action === 'seal') return seal(root)
  if (task.action === 'seal-changes') return sealChanges(root, task.changes)
  if (task.action === 'chown') chownFiles(root, task.uid, task.gid)
  else await { unseal, unshare, open }[task.action](root)
  return undefined
}

/** Makes a tree read-only and durable. Returns whether it has private files for `chownFiles` to chown. */
async function seal(root: string): Promise<boolean> {
  let count = 0
  let hasPrivateFiles = false
  let earlySync: Promise<boolean> | undefined
  for (const [{ path, info }] of walk(PathHandle.open(root))) {
    if (info.isSymbolicLink()) continue
    // In a large tree, start syncing the content during the walk, so that the final sync only has to write modes.
    if (count === FEW_ENTRIES) earlySync = syncFileSystem(root)
    // Keep the owner's read access, which is needed to run, scan and sync the slot. Clear a directory's setgid bit,
    // which would count as drift.
    const mode = info.isDirectory() ? (info.mode & 0o555) | 0o500 : (info.mode & 0o7555) | 0o400
    if ((info.mode & 0o7777) !== mode) fs.chmodSync(path, mode)
    count += 1
    hasPrivateFiles ||= isUnreadable(info)
  }
  // If the early sync failed, sync each entry: a second syncfs would not report the same write error again.
  await ((await earlySync) === false ? syncEntries(root) : makeDurable(root, count))
  return hasPrivateFiles
}

/** Like `seal`. Plain paths are safe here, since only the daemon can write to a slot that was just unpacked. */
async function sealChanges(root: string, { directories, files, hasPrivateFiles }: Changes): Promise<boolean> {
  for (const path of directories) fs.chmodSync(`${root}/${path}`, fs.lstatSync(`${root}/${path}`).mode & 0o555)
  const changed = [...files, ...directories]
  if (changed.length > FEW_ENTRIES) await makeDurable(root, changed.length)
  else for (const path of changed) await syncEntry(`${root}/${path}`)
  return hasPrivateFiles
}

/**
 * Calls syncfs(2) through `sync -f`, as Node has no binding for it. Returns false on failure, and on Linux before 5.8,
 * whose syncfs does not report write errors.
 */
async function syncFileSystem(path: string): Promise<boolean> {
  const [major = 0, minor = 0] = release().split('.').map(Number)
  if (process.platform !== 'linux' || major < 5 || (major === 5 && minor < 8)) return false
  try {
    const [code] = await once(spawn('sync', ['-f', path], { stdio: 'ignore' }), 'exit')
    return code === 0
  } catch {
    return false
  }
}

/** Syncs a tree to disk. A small tree is synced entry by entry, since syncfs also waits for other programs' writes. */
async function makeDurable(root: string, changedEntries: number): Promise<void> {
  if (changedEntries <= FEW_ENTRIES || !(await syncFileSystem(root))) await syncEntries(root)
}

async function syncEntries(root: string): Promise<void> {
  for (const [{ path, info }] of walk(PathHandle.open(root)))
    if (info.isFile() || info.isDirectory()) await syncEntry(path)
}

async function syncEntry(path: string): Promise<void> {
  const file = fs.openSync(path, 'r')
  await fsync(file).finally(() => fs.closeSync(file))
}

function unseal(root: string): void {
  for (const [directory] of walk(PathHandle.open(root))) if (directory.info.isDirectory()) takeBack(directory)
}

function takeBack({ path, info }: PathHandle): void {
  try {
    if (!isOurs(info)) fs.chownSync(path, process.geteuid!(), -1)
    fs.chmodSync(path, 0o700)
  } catch (error) {
    // Ignore EPERM, which means that a program running as another user created this directory. The rest of the tree can
    // still be removed.
    if ((error as NodeJS.ErrnoException).code !== 'EPERM') throw error
  }
}

const isUnreadable = ({ mode }: fs.Stats): boolean => (mode & 0o004) === 0

const isOurs = ({ uid }: fs.Stats): boolean => uid === process.geteuid?.()

/**
 * Whether a file is hard-linked with another slot. Returns false if the file is not world-readable. Slots never share
 * such files, so the app must have planted the link, and copying the file would leak its content to the app.
 */
const isShared = (info: fs.Stats): boolean =>
  info.isFile() && info.nlink > 1 && isOurs(info) && !isPrivate('file', info.mode)

/** Replaces shared files with copies. The copies are synced first, so a power cut leaves every file intact. */
async function unshare(root: string): Promise<void> {
  // Stage the copies next to the slots, where startup cleans up after a crash.
  const copies = `${dirname(root)}/copies-${randomUUID()}`
  const shared: string[] = []
  try {
    for (const [file, path] of walk(PathHandle.open(root))) {
      if (!isShared(file.info)) continue
      if (shared.length === 0) fs.mkdirSync(copies, 0o700)
      copy(file.path, `${copies}/${shared.length}`)
      shared.push(path)
    }
    if (shared.length === 0) return
    await makeDurable(copies, shared.length)
    for (const [position, path] of shared.entries())
      openBeneath(root, parentOf(path))?.use(parent => {
        if (!parent.info.isDirectory()) return
        fs.chmodSync(parent.path, parent.info.mode | 0o200)
        fs.renameSync(`${copies}/${position}`, parent.entry(basename(path)))
        fs.chmodSync(parent.path, parent.info.mode)
      })
  } finally {
    fs.rmSync(copies, { recursive: true, force: true })
  }
  await makeDurable(root, shared.length)
}

let buffer: Buffer | undefined

function copy(from: string, to: string): void {
  buffer ??= Buffer.allocUnsafeSlow(COPY_BYTES)
  const piece = buffer
  using(from, 'r', source =>
    using(to, 'wx', target => {
      const writer = new SparseWriter(target)
      for (let read = fs.readSync(source, piece); read > 0; read = fs.readSync(source, piece))
        writer.append(piece.subarray(0, read))
      writer.finish()
      const { mode, atimeMs, mtimeMs } = fs.fstatSync(source)
      fs.fchmodSync(target, mode & 0o777)
      fs.futimesSync(target, atimeMs / 1000, mtimeMs / 1000)
    }),
  )
}

async function open(root: string): Promise<void> {
  await unshare(root)
  for (const [{ path, info }] of walkExclusive(PathHandle.open(root)))
    if (info.isDirectory() || info.isFile()) fs.chmodSync(path, (info.mode & 0o7777) | (info.isFile() ? 0o200 : 0o700))
}

function chownFiles(root: string, uid: number, gid: number): void {
  for (const [{ path, info }] of walkExclusive(PathHandle.open(root)))
    if (isUnreadable(info) && (info.uid !== uid || info.gid !== gid)) fs.chownSync(path, uid, gid)
}

function hasEdit(root: string, sinceMs: number): boolean {
  for (const [, parent, child] of namesBelow(PathHandle.open(root))) {
    const info = child.isFile() ? fs.lstatSync(parent.entry(child.name), { throwIfNoEntry: false }) : undefined
    if (info?.isFile() !== true) continue
    if (isOurs(info) ? Math.floor(info.mtimeMs) > sinceMs || (info.mode & 0o222) !== 0 : info.nlink > 1) return true
  }
  return false
}

function using(path: string, flags: fs.OpenMode, work: (file: number) => void): void {
  const file = fs.openSync(path, flags, 0o600)
  try {
    work(file)
  } finally {
    fs.closeSync(file)
  }
}

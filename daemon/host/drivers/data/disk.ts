// Looks at an app's data on disk, and deletes it. An app is not trusted, so no link below a data directory is followed.
import type { Stats } from 'node:fs'
import { lstat, opendir, readFile, realpath, stat } from 'node:fs/promises'
import { join } from 'node:path'
import { type Millis, millis } from '../../../../protocol/index.ts'
import { erase, type PathHandle } from '../../../../rollout/index.ts'

/** The search for a file stops after this many entries. A larger tree of directories counts as data. */
const MAX_ENTRIES = 1_000
export const MADE_BY_MKFS = 'lost+found'
/**
 * The fraction of a second in the modification time of each file that fleetd writes from a release. Any write to the
 * file changes it, so no list is needed to distinguish untouched files from data. A double holds this value exactly.
 */
const PROJECT_FILE_MS = 15.625
/** A project file allows the search this many more directories. */
const ENTRIES_PER_PROJECT_FILE = 16

/** The time, in seconds, to give a file that is not the app's data. */
export const projectFileTime = (): number => Math.floor(Date.now() / 1000) + PROJECT_FILE_MS / 1000

export const isProjectFile = ({ mtimeMs }: Stats): boolean => mtimeMs % 1000 === PROJECT_FILE_MS

/** `hidden`: all files are below names that start with a dot. Many tools leave such files in HOME. */
export type Contents = 'none' | 'hidden' | 'visible'

/** Whether a directory holds any files. Empty directories and untouched files of the project do not count. */
export async function contentsOf(directory: string): Promise<Contents> {
  let left = MAX_ENTRIES
  async function hasFile(path: string, accepts: (name: string) => boolean = () => true): Promise<boolean> {
    try {
      for await (const entry of await opendir(path)) {
        if (entry.name === MADE_BY_MKFS || !accepts(entry.name)) continue
        const below = join(path, entry.name)
        if (entry.isDirectory() ? --left < 0 || (await hasFile(below)) : await isData(below)) return true
        if (!entry.isDirectory()) left += ENTRIES_PER_PROJECT_FILE
      }
      return false
    } catch (error) {
      // A directory that cannot be read, such as that of a container's user, may have files.
      return !['ENOENT', 'ENOTDIR'].includes((error as NodeJS.ErrnoException).code ?? '')
    }
  }
  if (await hasFile(directory, name => !name.startsWith('.'))) return 'visible'
  return (await hasFile(directory, name => name.startsWith('.'))) ? 'hidden' : 'none'
}

const isData = (path: string): Promise<boolean> =>
  lstat(path).then(
    info => !isProjectFile(info),
    () => true,
  )

/** Like `contentsOf`, for a volume, which may be a single file. */
export async function volumeContents(path: string): Promise<Contents> {
  const info = await lstat(path).catch(() => undefined)
  if (info?.isFile()) return isProjectFile(info) ? 'none' : 'visible'
  return contentsOf(path)
}

/** Deletes an entry of a directory whose path an app could redirect. */
export const eraseEntry = (directory: PathHandle, name: string): Promise<void> =>
  erase(String(directory.entry(name)).replace('/proc/self/', `/proc/${process.pid}/`))

/** Deletes a data directory. Mount points in it stay behind, empty. */
export async function eraseData(directory: string): Promise<void> {
  try {
    await erase(directory)
  } catch (error) {
    if ((await contentsOf(directory)) !== 'none') throw error
  }
}

/**
 * Returns a value that tells a directory from another one at the same path, or null if there is none. The device number
 * is left out, because it can change with a reboot.
 */
export const directoryId = (path: string): Promise<string | null> =>
  stat(path, { bigint: true }).then(
    ({ ino, birthtimeNs }) => `${ino}-${birthtimeNs}`,
    () => null,
  )

/** When a directory was made, or the present time if its file system does not record that. */
export async function createdAt(path: string): Promise<Millis> {
  const birth = await stat(path).then(
    ({ birthtimeMs }) => birthtimeMs,
    () => 0,
  )
  return millis(Math.floor(birth > 0 ? birth : Date.now()))
}

export interface Mount {
  readonly point: string
  readonly type: string
  /** The same for all mounts of one file system. */
  readonly device: string
}

/** Reads the mount table, proc_pid_mountinfo(5). */
export async function readMounts(): Promise<Mount[]> {
  const lines = (await readFile('/proc/self/mountinfo', 'utf8').catch(() => '')).split('\n').filter(Boolean)
  return lines.map(line => ({
    point: line.split(' ')[4]!.replace(/\\([0-7]{3})/g, (_, code) => String.fromCharCode(Number.parseInt(code, 8))),
    device: line.split(' ')[2]!,
    type: line.split(' - ')[1]!.split(' ')[0]!,
  }))
}

export const isBelow = (path: string, parent: string): boolean => path.startsWith(parent.replace(/\/?$/, '/'))

export const resolved = (path: string): Promise<string> => realpath(path).catch(() => path)

/** Returns the mount that a path without links is on. */
export const mountOf = (path: string, mounts: readonly Mount[]): Mount | undefined =>
  mounts
    .filter(({ point }) => path === point || isBelow(path, point))
    .sort((a, b) => a.point.length - b.point.length)
    .at(-1)

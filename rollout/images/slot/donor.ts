import {
  chmodSync,
  closeSync,
  constants,
  linkSync,
  lstatSync,
  openSync,
  renameSync,
  type Stats,
  unlinkSync,
  utimesSync,
} from 'node:fs'
import { isPrivate } from '../../../protocol/tree/index.ts'
import { type FileEntry, hasContent, isBelowAny, parentOf, sealedModeOf } from './entries.ts'
import { hasStamp, mtimeOf, type Stamp, stampOf } from './listing.ts'
import type { ContentReader } from './reader.ts'

/** An existing slot whose unchanged files can be reused when a new slot is unpacked. */
export interface Donor {
  readonly directory: string
  /**
   * `link` hard-links the files, which stay read-only. `move` renames them, for when their slot is about to be deleted.
   */
  readonly how: 'link' | 'move'
  /** Paths whose files must not be reused, including everything below them. */
  readonly except: readonly string[]
  /** The file with the donor's listing. */
  readonly listing?: string
  /**
   * If set, the new slot still holds an older image, and is patched. Directories that have to go are moved to this
   * path, which must not exist, and which the caller deletes.
   */
  readonly trash?: string
}

const OPEN_TO_COMPARE = constants.O_RDONLY | constants.O_NOFOLLOW | constants.O_NONBLOCK
const STICKY = 0o1000

/**
 * Reuses files from an existing slot (the donor). A donor file may have been modified, so each one is first compared
 * with the image, unless it has the stamp that the donor's listing gives for the same bytes.
 */
export class DonorFiles {
  readonly #usable = new Map<string, boolean>()
  readonly #uid = process.geteuid?.()

  constructor(
    private readonly donor: Donor,
    private readonly reader: ContentReader,
  ) {}

  /** Whether a file in the new slot is already a hard link to the donor's file with this stamp, and may stay one. */
  isLinked(info: Stats, entry: FileEntry, stamp: Stamp | undefined): boolean {
    return this.donor.how === 'link' && this.#fits(info, entry) && hasStamp(info, stamp)
  }

  /**
   * Reuses the existing slot's file if it matches `entry`, by linking or moving it to `target`, which must not exist.
   * Returns the file's new stamp, or undefined if the file was not reused.
   */
  async take(
    entry: FileEntry,
    stamp: Stamp | undefined,
    target: string,
  ): Promise<{ readonly stamp: Stamp | undefined } | undefined> {
    const source = `${this.donor.directory}/${entry.path}`
    let before: Stats | undefined
    let isSettled: boolean
    try {
      before = this.#isUsable(parentOf(entry.path)) ? lstatSync(source, { throwIfNoEntry: false }) : undefined
      if (before === undefined || !this.#fits(before, entry)) return undefined
      isSettled = stampOf(before) !== undefined
      if (!hasStamp(before, stamp) && !(await this.#hasContent(source, entry))) return undefined
      if (this.donor.how === 'link') linkSync(source, target)
      else renameSync(source, target)
    } catch {
      // On any error, let the caller write the file from the image. If that write fails too, the caller reports why.
      return undefined
    }
    // Linking and moving change the ctime, so only the mtime can show a write since the file was checked.
    const after = lstatSync(target)
    if (after.ino !== before.ino || after.mtimeMs !== before.mtimeMs) {
      unlinkSync(target)
      return undefined
    }
    const final = this.donor.how === 'move' ? renew(target, entry) : after
    return { stamp: isSettled ? stampOf(final) : undefined }
  }

  #hasContent(source: string, entry: FileEntry): Promise<boolean> {
    const file = openSync(source, OPEN_TO_COMPARE)
    return hasContent(file, this.reader, entry).finally(() => closeSync(file))
  }

  #fits(info: Stats, entry: FileEntry): boolean {
    const { path, size, mode, mtimeSeconds } = entry
    if (!info.isFile() || info.size !== size || info.uid !== this.#uid || isBelowAny(path, this.donor.except))
      return false
    if (this.donor.how === 'move') return info.nlink === 1
    // Never share a private file: it is later chowned to the program's user, who can then write to it.
    if (isPrivate('file', mode) || (info.mode & 0o7777) !== sealedModeOf(entry)) return false
    return mtimeSeconds === 0 || info.mtimeMs === mtimeSeconds * 1000
  }

  /** Whether the path is a directory whose entries no other user could have replaced with links. */
  #isUsable(path: string): boolean {
    let usable = this.#usable.get(path)
    if (usable === undefined) {
      usable = (path === '' || this.#isUsable(parentOf(path))) && this.#enter(`${this.donor.directory}/${path}`)
      this.#usable.set(path, usable)
    }
    return usable
  }

  #enter(directory: string): boolean {
    const info = lstatSync(directory, { throwIfNoEntry: false })
    if (info === undefined || !info.isDirectory() || info.uid !== this.#uid) return false
    if ((info.mode & 0o022) !== 0 && (info.mode & STICKY) === 0) return false
    if (this.donor.how === 'move') chmodSync(directory, 0o700)
    return true
  }
}

/**
 * Resets the mode and mtime of a file moved from an old slot. A release in between may have had different content at
 * this path, and keeping the old mtime would hide the change from caches.
 */
function renew(path: string, entry: FileEntry): Stats {
  const mtime = mtimeOf(entry)
  chmodSync(path, sealedModeOf(entry))
  utimesSync(path, mtime, mtime)
  return lstatSync(path)
}

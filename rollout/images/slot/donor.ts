import { chmodSync, closeSync, constants, linkSync, lstatSync, openSync, renameSync, type Stats } from 'node:fs'
import { isPrivate } from '../../../protocol/tree/index.ts'
import { type FileEntry, hasContent, isBelowAny, parentOf } from './entries.ts'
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
}

const OPEN_TO_COMPARE = constants.O_RDONLY | constants.O_NOFOLLOW | constants.O_NONBLOCK
const STICKY = 0o1000

/**
 * Reuses files from an existing slot (the donor). A donor file may have been modified, so each one is first compared
 * with the image.
 */
export class DonorFiles {
  readonly #usable = new Map<string, boolean>()
  readonly #uid = process.geteuid?.()

  constructor(
    private readonly donor: Donor,
    private readonly reader: ContentReader,
  ) {}

  /**
   * Reuses the existing slot's file if it matches `entry`, by linking or moving it to `target`, which must not exist.
   */
  async take(entry: FileEntry, target: string): Promise<boolean> {
    const source = `${this.donor.directory}/${entry.path}`
    try {
      if (isBelowAny(entry.path, this.donor.except) || !this.#isUsable(parentOf(entry.path))) return false
      const info = lstatSync(source, { throwIfNoEntry: false })
      if (info === undefined || !this.#fits(info, entry)) return false
      const file = openSync(source, OPEN_TO_COMPARE)
      if (!(await hasContent(file, this.reader, entry).finally(() => closeSync(file)))) return false
      if (this.donor.how === 'link') linkSync(source, target)
      else renameSync(source, target)
      return true
    } catch {
      // On any error, let the caller write the file from the image. If that write fails too, the caller reports why.
      return false
    }
  }

  #fits(info: Stats, { size, mode, mtimeSeconds }: FileEntry): boolean {
    if (!info.isFile() || info.size !== size || info.uid !== this.#uid) return false
    if (this.donor.how === 'move') return info.nlink === 1
    // Never share a private file: it is later chowned to the program's user, who can then write to it.
    if (isPrivate('file', mode) || (info.mode & 0o7777) !== ((mode & 0o555) | 0o400)) return false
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

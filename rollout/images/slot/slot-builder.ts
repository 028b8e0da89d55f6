import * as fs from 'node:fs'
import { isPrivate } from '../../../protocol/tree/index.ts'
import { type Entry, parentOf } from './entries.ts'
import { FEW_ENTRIES } from './small-work.ts'

/** What is left to do for `seal` after unpacking, as paths below the slot. Files are read-only already. */
export interface Changes {
  /** The directories that were made or changed. They are still writable. */
  readonly directories: readonly string[]
  /** The files that were written, linked or moved. The list ends once it has more than FEW_ENTRIES. */
  readonly files: readonly string[]
  /** Whether the slot has an entry that is not world-readable, be it changed or not. */
  readonly hasPrivateFiles: boolean
}

/**
 * Makes the directories and links of a slot, and clears the way for its files. With a `trash` directory, it patches
 * what the slot holds, which an app may have changed and may still be changing. So it enters only a directory that the
 * daemon owns, after taking away other users' write access, and moves any other to `trash` unread.
 */
export class SlotBuilder {
  readonly #uid = process.geteuid?.()
  /** The directories of the old contents that stay. Only these can have old entries. */
  readonly #kept = new Set<string>()
  readonly #writable = new Set<string>()
  readonly #files: string[] = []
  #hasPrivateFiles = false
  #discarded = 0

  constructor(
    private readonly root: string,
    private readonly trash: string | undefined,
  ) {
    if (trash === undefined) this.#writable.add('')
    else if (!this.#keepDirectory('', 0o755, fs.lstatSync(root))) throw new Error(`${root} belongs to another user`)
  }

  /**
   * Puts an entry in place, after its parent. Returns false for a file that the caller has to create, which is any but
   * an old one that `isRight` accepts.
   */
  place(entry: Entry, isRight: (old: fs.Stats) => boolean): boolean {
    const { path } = entry
    const target = `${this.root}/${path}`
    if (entry.type !== 'symlink') this.#hasPrivateFiles ||= isPrivate(entry.type, entry.mode)
    const old = this.#kept.has(parentOf(path)) ? fs.lstatSync(target, { throwIfNoEntry: false }) : undefined
    if (old !== undefined) {
      if (entry.type === 'file' ? isRight(old) : this.#keep(entry, old)) return true
      this.#discard(path, old)
    }
    this.#makeWritable(parentOf(path))
    if (entry.type === 'symlink') fs.symlinkSync(entry.target, target)
    else if (entry.type === 'directory') this.#makeDirectory(path, entry.mode)
    else if (this.#files.length <= FEW_ENTRIES) this.#files.push(path)
    return entry.type !== 'file'
  }

  /** Removes the old entries that are not among the `placed` paths. */
  finish(placed: Pick<ReadonlySet<string>, 'has'>): Changes {
    for (const directory of this.#kept)
      for (const name of fs.readdirSync(`${this.root}/${directory}`)) {
        const path = directory === '' ? name : `${directory}/${name}`
        if (!placed.has(path)) this.#discard(path, fs.lstatSync(`${this.root}/${path}`))
      }
    return { directories: [...this.#writable], files: this.#files, hasPrivateFiles: this.#hasPrivateFiles }
  }

  #keep(entry: Exclude<Entry, { type: 'file' }>, old: fs.Stats): boolean {
    if (entry.type === 'directory') return this.#keepDirectory(entry.path, entry.mode, old)
    if (!old.isSymbolicLink() || old.uid !== this.#uid) return false
    return fs.readlinkSync(`${this.root}/${entry.path}`, 'buffer').equals(Buffer.from(entry.target))
  }

  #keepDirectory(path: string, mode: number, old: fs.Stats): boolean {
    if (!old.isDirectory() || old.uid !== this.#uid) return false
    this.#kept.add(path)
    if ((old.mode & 0o7777) === (directoryMode(mode) & 0o555)) return true
    fs.chmodSync(`${this.root}/${path}`, directoryMode(mode))
    this.#writable.add(path)
    return true
  }

  #makeDirectory(path: string, mode: number): void {
    fs.mkdirSync(`${this.root}/${path}`, 0o700)
    // Set the mode separately, so that the umask does not apply.
    if (!isPrivate('directory', mode)) fs.chmodSync(`${this.root}/${path}`, directoryMode(mode))
    this.#writable.add(path)
  }

  #makeWritable(directory: string): void {
    if (this.#writable.has(directory)) return
    const target = `${this.root}/${directory}`
    fs.chmodSync(target, fs.lstatSync(target).mode | 0o200)
    this.#writable.add(directory)
  }

  #discard(path: string, old: fs.Stats): void {
    const target = `${this.root}/${path}`
    this.#makeWritable(parentOf(path))
    if (!old.isDirectory()) return fs.unlinkSync(target)
    if (this.#discarded === 0) fs.mkdirSync(this.trash!, 0o700)
    // Moving a directory needs write access to it.
    if (old.uid === this.#uid) fs.chmodSync(target, 0o700)
    fs.renameSync(target, `${this.trash}/${this.#discarded++}`)
  }
}

const directoryMode = (mode: number): number => (isPrivate('directory', mode) ? 0o700 : 0o755)

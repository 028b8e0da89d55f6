import { isUtf8 } from 'node:buffer'
import {
  type BigIntStats,
  constants,
  fdatasyncSync,
  lstatSync,
  readdirSync,
  readFileSync,
  readlinkSync,
  statfsSync,
} from 'node:fs'
import { KnownFiles } from './known-files.ts'
import type { PassResult, Roots } from './messages.ts'
import type { Note } from './restored.ts'
import { readXattrs } from './system-calls.ts'
import {
  attributesOf,
  entryOf,
  errorCode,
  joined,
  openDirectory,
  openFile,
  pathOf,
  type Sink,
  statOf,
  using,
} from './tree.ts'

/** File times are coarse, and a write sets them before it copies its bytes. So a file this fresh may change unseen. */
const SETTLE_MS = 2_000
/** A write through a memory map changes the times only if its page was clean. After this long, every page is. */
const WRITTEN_BACK_MS = 3_600_000
/** Leaves room below PATH_MAX for the directory that restic restores into. */
const MAX_PATH_BYTES = 3_584
const FUSE = 0x65735546
const BLOCK_BYTES = 512n
/** What an entry that was just listed gives if the app has removed it, or put something else in its place. */
const REPLACED = ['ENOENT', 'ENOTDIR', 'ELOOP', 'EINVAL']

interface Linked {
  readonly path: Buffer
  /** How many of the file's names the pass has not met. */
  unseen: bigint
  readonly isOwn: boolean
}

/** One walk through an app's data, which gives a sink what has changed since the last. */
export class Pass {
  /** What restic does not bring back by itself. */
  readonly notes: Note[] = []
  /** The entry that is being copied. */
  path: Buffer = Buffer.alloc(0)
  private readonly linked = new Map<string, Linked>()
  private readonly result = { files: 0, bytes: 0, changedBytes: 0, changing: null as string | null }

  /** `stillSince` is when the app was paused or stopped, if it was. */
  constructor(
    private readonly sink: Sink,
    private readonly known: KnownFiles,
    private readonly stillSince: number | null,
    private readonly onEntry: (bytes: number) => void,
  ) {}

  run(roots: Roots): PassResult {
    this.known.begin()
    this.copyRoots(roots, Buffer.alloc(0))
    this.assertLinksAreOwn()
    this.known.end()
    return this.result
  }

  private copyRoots(roots: Roots, above: Buffer): void {
    for (const [text, root] of Object.entries(roots)) {
      const name = Buffer.from(text)
      if (typeof root === 'string') this.copy(Buffer.from(root), name, joined(above, name))
      else {
        this.sink.enter(name)
        this.copyRoots(root, joined(above, name))
        this.sink.leave()
      }
    }
  }

  private copy(entry: Buffer, name: Buffer, path: Buffer, parent?: BigIntStats): void {
    this.path = path
    if (path.length > MAX_PATH_BYTES) throw new Error(`its path is longer than ${MAX_PATH_BYTES} bytes`)
    const info = lstatSync(entry, { bigint: true, throwIfNoEntry: false })
    if (info === undefined) return parent && this.changed(path)
    if (info.isDirectory()) return this.copyDirectory(entry, name, path, parent)
    this.result.files++
    if (info.isFile()) this.copyFile(entry, name, path, info, parent)
    else if (info.isFIFO()) this.sink.fifo(name, attributesOf(info))
    else if (info.isSymbolicLink()) this.copySymlink(entry, name, path, info)
    this.onEntry(this.result.bytes)
  }

  private copyDirectory(entry: Buffer, name: Buffer, path: Buffer, parent: BigIntStats | undefined): void {
    const opened = this.unlessReplaced(path, () => openDirectory(entry))
    if (opened === undefined) return
    using(opened, directory => {
      const info = statOf(directory)
      const attributes = attributesOf(info, readXattrs(directory))
      // A FUSE mount below the data is the program's own, and would not answer while that is paused.
      const isProgramMount = parent && parent.dev !== info.dev && statfsSync(pathOf(directory)).type === FUSE
      const names = isProgramMount
        ? []
        : (this.unlessReplaced(path, () => readdirSync(pathOf(directory), 'buffer')) ?? [])
      this.sink.enter(name)
      for (const child of names) this.copy(entryOf(directory, child), child, joined(path, child), info)
      this.path = path
      this.sink.leave(attributes)
      this.checkStill(path, directory)
    })
  }

  private copySymlink(entry: Buffer, name: Buffer, path: Buffer, info: BigIntStats): void {
    const target = this.unlessReplaced(path, () => readlinkSync(entry, 'buffer'))
    if (target === undefined) return
    if (!isUtf8(target)) this.notes.push({ type: 'symlink', path, target })
    this.sink.symlink(name, target, attributesOf(info))
  }

  private copyFile(entry: Buffer, name: Buffer, path: Buffer, listed: BigIntStats, parent?: BigIntStats): void {
    const inode = `${listed.dev} ${listed.ino}`
    const first = listed.nlink > 1n ? this.linked.get(inode) : undefined
    if (first !== undefined) {
      first.unseen--
      return this.sink.hardLink(name, first.path)
    }
    const key = KnownFiles.keyOf(path, listed)
    if (this.known.has(key)) {
      this.known.add(key)
      this.sink.keep(name)
    } else {
      const opened = this.unlessReplaced(path, () => openFile(entry, constants.O_RDONLY))
      if (opened === undefined) return
      using(opened, descriptor => this.copyContent(descriptor, name, path))
    }
    const stored = listed.blocks * BLOCK_BYTES
    if (stored < listed.size) this.notes.push({ type: 'sparse', path })
    this.result.bytes += Number(stored < listed.size ? stored : listed.size)
    if (listed.nlink > 1n)
      this.linked.set(inode, { path, unseen: listed.nlink - 1n, isOwn: listed.uid === parent?.uid })
  }

  private copyContent(descriptor: number, name: Buffer, path: Buffer): void {
    const info = statOf(descriptor)
    const ageMs = Date.now() - Number(info.ctimeMs)
    // Flushing makes the next write through a memory map show in the times, but would lengthen a pause.
    const flushes = this.stillSince === null && ageMs > SETTLE_MS && ageMs <= WRITTEN_BACK_MS
    if (flushes) fdatasyncSync(descriptor)
    if (flushes || ageMs > WRITTEN_BACK_MS) this.known.add(KnownFiles.keyOf(path, info))
    const size = Number(info.size)
    this.sink.file(name, { descriptor, size, attributes: attributesOf(info, readXattrs(descriptor)) })
    this.result.changedBytes += Math.min(size, Number(info.blocks * BLOCK_BYTES))
    this.checkStill(path, descriptor)
  }

  /** If nothing had changed by the time that it was read, the copy is of one instant, whatever the pause has missed. */
  private checkStill(path: Buffer, descriptor: number): void {
    if (this.stillSince === null) return
    const changedAt = Number(statOf(descriptor).ctimeMs)
    if (changedAt > this.stillSince && changedAt <= Date.now()) this.changed(path)
  }

  private changed(path: Buffer): void {
    this.result.changing ??= path.toString()
  }

  private unlessReplaced<T>(path: Buffer, open: () => T): T | undefined {
    try {
      return open()
    } catch (error) {
      if (!REPLACED.includes(errorCode(error))) throw error
      return void this.changed(path)
    }
  }

  /** Without fs.protected_hardlinks, an app can link any file of the host into its data. */
  private assertLinksAreOwn(): void {
    const foreign = [...this.linked.values()].find(({ unseen, isOwn }) => unseen > 0n && !isOwn)
    if (foreign === undefined || readFileSync('/proc/sys/fs/protected_hardlinks', 'latin1').trim() !== '0') return
    this.path = foreign.path
    throw new Error("it is a hard link to another user's file outside the app's data")
  }
}

// Race-free access to directories in which an app can replace any entry with a link at any moment.
//
// Checking a path and then using it is a race, and Node has no openat(2). So each path component is opened without
// following links, and is then accessed as /proc/self/fd/N, which always refers to the same inode.
import { closeSync, constants, type Dirent, fstatSync, openSync, readdirSync, type Stats } from 'node:fs'
import { MAX_PATH_BYTES } from '../../../protocol/tree/index.ts'

/**
 * The open(2) flag that opens any type of file without read access, so that opening a FIFO does not block. Node does
 * not export this constant.
 */
export const O_PATH = 0o10000000

/** An open file, directory or symbolic link. */
export class PathHandle {
  /** The file's metadata at the time it was opened. */
  readonly info: Stats
  /** The /proc path to pass to chmod, chown, open and readdir. For a symbolic link, it names the link itself. */
  readonly path: string

  private constructor(private readonly descriptor: number) {
    this.info = fstatSync(descriptor)
    this.path = `/proc/self/fd/${descriptor}`
  }

  /**
   * Opens `path`, or returns undefined if it is missing. Safe only if no app can modify the directories above `path`.
   */
  static open(path: string | Buffer): PathHandle | undefined {
    try {
      return new PathHandle(openSync(path, O_PATH | constants.O_NOFOLLOW))
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code === 'ENOENT') return undefined
      throw error
    }
  }

  /** The path of an entry of this directory, for calls that do not follow a link: mkdir, readlink, rename. */
  entry(name: string | Buffer): Buffer {
    if (name.includes('/') || name.toString() === '..') throw new Error(`${name} is not a valid file name`)
    return Buffer.concat([Buffer.from(`${this.path}/`), Buffer.from(name)])
  }

  /** Opens an entry of this directory. Returns undefined if it is missing, or if this handle is not a directory. */
  child(name: string | Buffer): PathHandle | undefined {
    return this.info.isDirectory() ? PathHandle.open(this.entry(name)) : undefined
  }

  close(): void {
    closeSync(this.descriptor)
  }

  /** Calls `work`, which must not be asynchronous, and closes the handle. */
  use<T>(work: (handle: PathHandle) => T): T {
    try {
      return work(this)
    } finally {
      this.close()
    }
  }
}

/**
 * Opens `path` below `root`. Returns undefined if the path is missing, or if one of its parents is a link or a file.
 * `create` is called for each missing path component.
 */
export function openBeneath(
  root: string,
  path: string,
  create?: (parent: PathHandle, name: string) => void,
): PathHandle | undefined {
  let handle = PathHandle.open(root)
  for (const name of path.split('/').filter(part => part !== ''))
    handle = handle?.use(parent => {
      const found = parent.child(name)
      if (found !== undefined || create === undefined || !parent.info.isDirectory()) return found
      create(parent, name)
      return parent.child(name)
    })
  return handle
}

/**
 * An entry yielded by `walk`. The handle stays open until the walk has passed the entry and its children. `path` is
 * relative, and '' for the root.
 */
export type WalkEntry = readonly [handle: PathHandle, path: string]

/**
 * Yields every entry under `start`, then closes `start`. A directory is listed after it is yielded. Paths
 * longer than MAX_PATH_BYTES are skipped, which bounds the number of open descriptors.
 */
export function* walk(start: PathHandle | undefined, path = ''): Generator<WalkEntry> {
  if (start === undefined) return
  try {
    yield [start, path]
    if (!start.info.isDirectory()) return
    for (const name of readdirSync(start.path, 'buffer')) {
      const below = path === '' ? name.toString() : `${path}/${name}`
      if (below.length <= MAX_PATH_BYTES) yield* walk(start.child(name), below)
    }
  } finally {
    start.close()
  }
}

/** An entry yielded by `namesBelow`. `parent` is open until the walk moves on. */
export type NamedEntry = readonly [path: string, parent: PathHandle, child: Dirent<Buffer>]

/** Like `walk`, but yields only the names below `start`, and so needs to open only directories. */
export function* namesBelow(
  start: PathHandle | undefined,
  enters: (directory: PathHandle, path: string) => boolean = () => true,
  path = '',
): Generator<NamedEntry> {
  if (start === undefined) return
  try {
    if (!start.info.isDirectory() || !enters(start, path)) return
    for (const child of readdirSync(start.path, { encoding: 'buffer', withFileTypes: true })) {
      const below = path === '' ? child.name.toString() : `${path}/${child.name}`
      if (below.length > MAX_PATH_BYTES) continue
      yield [below, start, child]
      if (child.isDirectory()) yield* namesBelow(start.child(child.name), enters, below)
    }
  } finally {
    start.close()
  }
}

/**
 * Like `walk`, but skips files that also have a hard link outside the tree. Such files are shared with another slot, or
 * were planted by the app on a host without fs.protected_hardlinks.
 */
export function* walkExclusive(start: PathHandle | undefined): Generator<WalkEntry> {
  const linksSeen = new Map<string, number>()
  for (const entry of walk(start)) {
    const { info } = entry[0]
    if (!info.isDirectory() && info.nlink > 1) {
      const inode = `${info.dev}/${info.ino}`
      linksSeen.set(inode, (linksSeen.get(inode) ?? 0) + 1)
      if (linksSeen.get(inode) !== info.nlink) continue
    }
    yield entry
  }
}

import { createHash } from 'node:crypto'
import { createReadStream, type Stats } from 'node:fs'
import { lstat, readdir, readlink } from 'node:fs/promises'
import { join } from 'node:path'
import type { Digest } from '../../protocol/index.ts'
import { entriesOf, type TreeEntry } from './entries.ts'
import type { ChunkReader, ImageCatalog } from './store.ts'

/** How a path in a slot differs from its image. */
export interface Difference {
  readonly path: string
  /** `mode`: its permissions differ from those of a sealed slot. `unreadable`: it could not be compared. */
  readonly what: 'missing' | 'extra' | 'content' | 'type' | 'link' | 'mode' | 'unreadable'
}

export interface DriftOptions {
  readonly signal: AbortSignal
  /** Paths that the program may write to, including everything below them. */
  readonly ignore: readonly string[]
  /** Awaited with the size of each read, to limit the I/O rate. */
  readonly pace: (bytes: number) => Promise<void>
}

/** Limit on the differences listed. An emptied slot differs in every file. */
export const MAX_DIFFERENCES = 64

export interface Drift {
  readonly files: number
  readonly bytes: number
  /** The first MAX_DIFFERENCES differences, sorted by path. */
  readonly differences: readonly Difference[]
  readonly total: number
}

/**
 * Compares a sealed slot with its image: content (SHA-256), types, links, modes, and missing or extra paths. The
 * reference is the store's verified chunks, so no file next to the slot has to be trusted. Throws `not-found` if a
 * chunk is missing.
 */
export async function driftOf(
  store: ChunkReader & ImageCatalog,
  image: Digest,
  directory: string,
  options: DriftOptions,
): Promise<Drift> {
  const { signal, pace } = options
  const ignored = (path: string): boolean => options.ignore.some(each => path === each || path.startsWith(`${each}/`))
  // The program can create entries in the directory above an ignored path, and that directory may not be in the image.
  const isAboveIgnored = (path: string): boolean => options.ignore.some(each => each.startsWith(`${path}/`))
  const expected = new Set<string>()
  const found: Difference[] = []
  let files = 0
  let bytes = 0

  const compare = async (entry: TreeEntry): Promise<Difference['what'] | undefined> => {
    const path = join(directory, entry.path)
    const info = await lstat(path).catch(() => undefined)
    if (info === undefined) return 'missing'
    if (typeOf(info) !== entry.type) return 'type'
    if (entry.type === 'symlink') return (await readlink(path)) === entry.target ? undefined : 'link'
    if (entry.type === 'directory') return isSealed(info, true) || isAboveIgnored(entry.path) ? undefined : 'mode'
    const hash = createHash('sha256')
    try {
      for await (const piece of createReadStream(path, { highWaterMark: 256 * 1024, signal })) {
        await pace((piece as Buffer).byteLength)
        hash.update(piece as Buffer)
        bytes += (piece as Buffer).byteLength
      }
    } catch {
      signal.throwIfAborted()
      return 'unreadable'
    }
    if (hash.digest('hex') !== entry.sha256) return 'content'
    return isSealed(info, entry.executable) ? undefined : 'mode'
  }

  for await (const entry of entriesOf(store, image, options)) {
    signal.throwIfAborted()
    // Parent directories are expected even if the image has no entry for them.
    for (let at = entry.path.indexOf('/'); at > 0; at = entry.path.indexOf('/', at + 1))
      expected.add(entry.path.slice(0, at))
    expected.add(entry.path)
    if (ignored(entry.path)) continue
    files += 1
    const what = await compare(entry)
    if (what !== undefined) found.push({ path: entry.path, what })
  }
  for await (const path of pathsIn(directory, '')) {
    signal.throwIfAborted()
    if (!expected.has(path) && !ignored(path) && !isAboveIgnored(path)) found.push({ path, what: 'extra' })
  }
  found.sort((a, b) => (a.path < b.path ? -1 : a.path > b.path ? 1 : 0))
  return { files, bytes, differences: found.slice(0, MAX_DIFFERENCES), total: found.length }
}

/** Walks a directory without following symbolic links. An unlistable directory is reported by its mode instead. */
async function* pathsIn(root: string, below: string): AsyncGenerator<string> {
  const entries = await readdir(join(root, below), { withFileTypes: true }).catch(() => [])
  for (const entry of entries) {
    const path = below === '' ? entry.name : `${below}/${entry.name}`
    yield path
    if (entry.isDirectory()) yield* pathsIn(root, path)
  }
}

const typeOf = (info: Stats): TreeEntry['type'] | 'other' =>
  info.isSymbolicLink() ? 'symlink' : info.isDirectory() ? 'directory' : info.isFile() ? 'file' : 'other'

/** Sealed means: no write, setuid, setgid or sticky bit, owner-readable, and executable only if the image says so. */
const isSealed = ({ mode }: Stats, executable: boolean): boolean =>
  (mode & 0o7222) === 0 && ((mode & 0o100) !== 0) === executable && (mode & 0o400) !== 0

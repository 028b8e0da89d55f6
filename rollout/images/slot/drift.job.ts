import { closeSync, lstatSync, openSync, readdirSync, readlinkSync, type Stats } from 'node:fs'
import { FleetError } from '../../../protocol/errors.ts'
import { OPEN_TO_COMPARE } from './donor.ts'
import { type Entry, entriesOf, type FileEntry, hasContent, type ImageLayout, isBelowAny } from './entries.ts'
import { type ChunkCalls, type ContentReader, ImageReader } from './reader.ts'

/** How a path in a slot differs from its image. */
export interface Difference {
  readonly path: string
  /** `mode`: its permissions differ from those of a sealed slot. `unreadable`: it could not be compared. */
  readonly what: 'missing' | 'extra' | 'content' | 'type' | 'link' | 'mode' | 'unreadable'
}

/** Limit on the differences listed. An emptied slot differs in every file. */
const MAX_DIFFERENCES = 64

export interface Drift {
  readonly files: number
  readonly bytes: number
  /** The first MAX_DIFFERENCES differences, sorted by path. */
  readonly differences: readonly Difference[]
  readonly total: number
}

interface Scan {
  readonly image: ImageLayout
  readonly directory: string
  readonly ignore: readonly string[]
}

export async function run(scan: Scan, store: ChunkCalls, signal: AbortSignal): Promise<Drift> {
  const { image, directory, ignore } = scan
  const reader = new ImageReader(image.digest, image.size, store, signal)
  const expected = new Set<string>()
  const found: Difference[] = []
  let files = 0
  let bytes = 0
  for await (const entry of entriesOf(reader, image.entries)) {
    expected.add(entry.path)
    if (isBelowAny(entry.path, ignore)) continue
    files += 1
    if (entry.type === 'file') bytes += entry.size
    const what = await compare(scan, entry, reader)
    if (what !== undefined) found.push({ path: entry.path, what })
  }
  for (const path of pathsIn(directory, '', ignore))
    if (!expected.has(path) && !isAboveAny(path, ignore)) found.push({ path, what: 'extra' })
  found.sort((a, b) => (a.path < b.path ? -1 : a.path > b.path ? 1 : 0))
  return { files, bytes, differences: found.slice(0, MAX_DIFFERENCES), total: found.length }
}

/** The program can create entries in the directory above an ignored path, and that directory may not be in the image. */
const isAboveAny = (path: string, ignore: readonly string[]): boolean =>
  ignore.some(each => each.startsWith(`${path}/`))

async function compare(scan: Scan, entry: Entry, reader: ContentReader): Promise<Difference['what'] | undefined> {
  const path = `${scan.directory}/${entry.path}`
  const info = attempt(() => lstatSync(path))
  if (info === undefined) return 'missing'
  if (typeOf(info) !== entry.type) return 'type'
  if (entry.type === 'symlink') return readlinkSync(path) === entry.target ? undefined : 'link'
  if (entry.type === 'directory')
    return isSealed(info, true) || isAboveAny(entry.path, scan.ignore) ? undefined : 'mode'
  const what = info.size === entry.size ? await compareContent(path, entry, reader) : 'content'
  return what ?? (isSealed(info, (entry.mode & 0o100) !== 0) ? undefined : 'mode')
}

async function compareContent(
  path: string,
  entry: FileEntry,
  reader: ContentReader,
): Promise<'content' | 'unreadable' | undefined> {
  const file = attempt(() => openSync(path, OPEN_TO_COMPARE))
  if (file === undefined) return 'unreadable'
  try {
    return (await hasContent(file, reader, entry)) ? undefined : 'content'
  } catch (error) {
    // Only a failure to read the slot is a finding.
    if (error instanceof FleetError || (error as NodeJS.ErrnoException).syscall !== 'read') throw error
    return 'unreadable'
  } finally {
    closeSync(file)
  }
}

/** Walks a directory without following symbolic links. An unlistable directory is reported by its mode instead. */
function* pathsIn(root: string, below: string, ignore: readonly string[]): Generator<string> {
  for (const entry of attempt(() => readdirSync(`${root}/${below}`, { withFileTypes: true })) ?? []) {
    const path = below === '' ? entry.name : `${below}/${entry.name}`
    if (isBelowAny(path, ignore)) continue
    yield path
    if (entry.isDirectory()) yield* pathsIn(root, path, ignore)
  }
}

function attempt<T>(call: () => T): T | undefined {
  try {
    return call()
  } catch {
    return undefined
  }
}

const typeOf = (info: Stats): Entry['type'] | 'other' =>
  info.isSymbolicLink() ? 'symlink' : info.isDirectory() ? 'directory' : info.isFile() ? 'file' : 'other'

/** Sealed means: no write, setuid, setgid or sticky bit, owner-readable, and executable only if the image says so. */
const isSealed = ({ mode }: Stats, executable: boolean): boolean =>
  (mode & 0o7222) === 0 && ((mode & 0o100) !== 0) === executable && (mode & 0o400) !== 0

import { accessSync, closeSync, constants, lstatSync, openSync, readlinkSync, type Stats } from 'node:fs'
import { basename } from 'node:path'
import { FleetError } from '../../../protocol/errors.ts'
import { type Entry, type FileEntry, hasContent, type ImageLayout, isBelowAny, parentOf } from './entries.ts'
import {
  hasStamp,
  type ListedMember,
  Listing,
  ListingWriter,
  listedMembersOf,
  REREAD_AFTER_MS,
  type Stamp,
  saveListing,
  stampOf,
} from './listing.ts'
import { namesBelow, openBeneath, PathHandle } from './path-handle.ts'
import { type ChunkCalls, type ContentReader, ImageReader } from './reader.ts'
import { TimeSlices } from './small-work.ts'

/** How a path in a slot differs from its image. */
export interface Difference {
  readonly path: string
  /**
   * `mode`: the path's permissions differ from those set when the slot was made read-only. `unreadable`: the path could
   * not be compared.
   */
  readonly what: 'missing' | 'extra' | 'content' | 'type' | 'link' | 'mode' | 'unreadable'
}

/** The maximum number of differences listed. Without a limit, every file of an emptied slot would be listed. */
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
  readonly listing?: ListingUse | undefined
}

export interface ListingUse {
  /** The slot's listing, which the scan creates or updates. */
  readonly file: string
  /** Whether to read all content, even that of the files which the listing shows to be unchanged. */
  readonly readsAll: boolean
}

export async function findDrift(scan: Scan, store: ChunkCalls, signal: AbortSignal): Promise<Drift> {
  const { image, directory, ignore, listing } = scan
  const reader = new ImageReader(image.digest, image.size, store, signal)
  const known = listing?.readsAll === false ? Listing.load(listing.file, image, REREAD_AFTER_MS) : undefined
  const updated = new ListingWriter(directory, image, known)
  const expected = new Set<string>()
  const parents = new ParentCache(directory)
  const slices = new TimeSlices()
  let differences: Difference[] = []
  let [files, bytes, total] = [0, 0, 0]
  const found = (difference: Difference): void => {
    total += 1
    if (differences.push(difference) > 2 * MAX_DIFFERENCES) differences = firstOf(differences)
  }
  try {
    for await (const member of listedMembersOf(reader, image, known)) {
      if (slices.isOver) await slices.next()
      const { entry } = member
      expected.add(entry.path)
      if (isBelowAny(entry.path, ignore)) {
        updated.add(member)
        continue
      }
      files += 1
      if (entry.type === 'file') bytes += entry.size
      const { what, stamp } = await compare(parents.of(entry.path), member, ignore, reader)
      updated.add(member, stamp)
      if (what !== undefined) found({ path: entry.path, what })
    }
  } finally {
    parents.close()
  }
  // Skip directories that cannot be listed. The pass above reports their wrong mode.
  const enters = (handle: PathHandle, path: string): boolean => !isBelowAny(path, ignore) && canList(handle)
  for (const [path] of namesBelow(PathHandle.open(directory), enters))
    if (!expected.has(path) && !isBelowAny(path, ignore) && !isAboveAny(path, ignore)) found({ path, what: 'extra' })
  const listed = updated.finish()
  if (listing !== undefined && known?.bytes.equals(listed) !== true) saveListing(listing.file, listed)
  return { files, bytes, differences: firstOf(differences), total }
}

const firstOf = (differences: Difference[]): Difference[] =>
  differences.sort((a, b) => (a.path < b.path ? -1 : a.path > b.path ? 1 : 0)).slice(0, MAX_DIFFERENCES)

/** Keeps the directory of the last entry open, since an image lists the entries of a directory together. */
class ParentCache {
  private path: string | undefined
  private handle: PathHandle | undefined

  constructor(private readonly root: string) {}

  of(entry: string): PathHandle | undefined {
    if (parentOf(entry) === this.path) return this.handle
    this.close()
    this.path = parentOf(entry)
    this.handle = unlessDenied(() => openBeneath(this.root, parentOf(entry)))
    return this.handle
  }

  close(): void {
    this.handle?.close()
    this.handle = undefined
  }
}

/**
 * Whether `path` is an ancestor of an ignored path. The program may write to such a directory, so being writable or
 * absent from the image does not count as drift.
 */
const isAboveAny = (path: string, ignore: readonly string[]): boolean =>
  ignore.some(each => each.startsWith(`${path}/`))

/** How an entry differs, if it does. A file with the right content also has a stamp. */
interface Comparison {
  readonly what?: Difference['what'] | undefined
  readonly stamp?: Stamp | undefined
}

async function compare(
  parent: PathHandle | undefined,
  { entry, stamp }: ListedMember,
  ignore: readonly string[],
  reader: ContentReader,
): Promise<Comparison> {
  if (parent?.info.isDirectory() !== true) return { what: 'missing' }
  const name = basename(entry.path)
  const info = unlessDenied(() => lstatSync(`${parent.path}/${name}`))
  if (info === undefined) return { what: 'missing' }
  if (typeOf(info) !== entry.type) return { what: 'type' }
  if (entry.type === 'symlink')
    return unlessDenied(() => readlinkSync(parent.entry(name))) === entry.target ? {} : { what: 'link' }
  if (entry.type === 'directory') return isSealed(info, true) || isAboveAny(entry.path, ignore) ? {} : { what: 'mode' }
  const content = hasStamp(info, stamp) ? { stamp } : await compareFile(parent, name, entry, reader)
  return content.what !== undefined || isSealed(info, (entry.mode & 0o100) !== 0) ? content : { what: 'mode' }
}

async function compareFile(
  parent: PathHandle,
  name: string,
  entry: FileEntry,
  reader: ContentReader,
): Promise<Comparison> {
  const handle = unlessDenied(() => parent.child(name))
  if (handle === undefined) return { what: 'missing' }
  try {
    // Check the type again, since the app may have replaced the file.
    if (!handle.info.isFile()) return { what: 'type' }
    const stamp = stampOf(handle.info)
    const what = handle.info.size === entry.size ? await compareContent(handle.path, entry, reader) : 'content'
    return what === undefined ? { stamp } : { what }
  } finally {
    handle.close()
  }
}

async function compareContent(
  path: string,
  entry: FileEntry,
  reader: ContentReader,
): Promise<'content' | 'unreadable' | undefined> {
  const file = unlessDenied(() => openSync(path, 'r'))
  if (file === undefined) return 'unreadable'
  try {
    return (await hasContent(file, reader, entry)) ? undefined : 'content'
  } catch (error) {
    // Only a read error on the slot's file counts as drift. Rethrow other errors, such as the store's.
    if (error instanceof FleetError || (error as NodeJS.ErrnoException).syscall !== 'read') throw error
    return 'unreadable'
  } finally {
    closeSync(file)
  }
}

const canList = ({ path }: PathHandle): boolean =>
  unlessDenied(() => accessSync(path, constants.R_OK | constants.X_OK) ?? true) === true

/** Runs `call`, and returns undefined if it fails. Rethrows if descriptors or memory run out, as that is not drift. */
function unlessDenied<T>(call: () => T): T | undefined {
  try {
    return call()
  } catch (error) {
    if (['EMFILE', 'ENFILE', 'ENOMEM'].includes((error as NodeJS.ErrnoException).code ?? '')) throw error
    return undefined
  }
}

const typeOf = (info: Stats): Entry['type'] | 'other' =>
  info.isSymbolicLink() ? 'symlink' : info.isDirectory() ? 'directory' : info.isFile() ? 'file' : 'other'

/** Sealed means: no write, setuid, setgid or sticky bit, owner-readable, and executable only if the image says so. */
const isSealed = ({ mode }: Stats, executable: boolean): boolean =>
  (mode & 0o7222) === 0 && ((mode & 0o100) !== 0) === executable && (mode & 0o400) !== 0

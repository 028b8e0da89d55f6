import { isUtf8 } from 'node:buffer'
import { type BigIntStats, type Dirent, lstatSync, readdirSync, readlinkSync } from 'node:fs'
import { realpath } from 'node:fs/promises'
import { join, resolve } from 'node:path'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { FleetError } from '../errors.ts'
import { warnOfCapabilities } from './capabilities.ts'
import { type CredentialRules, withoutKeys } from './credentials.ts'
import { assertPath, MAX_ENTRIES, type SourceEntry } from './entry.ts'
import { cannotRead, changed, lost, readFileEntry, stampOf } from './file.ts'
import type { Tree } from './parts.ts'
import { warnOfReferences } from './references.ts'
import { settledFiles } from './settled.ts'
import { assertFits } from './size-limit.ts'
import { openTree } from './tree.ts'
import { quote, Warnings } from './warnings.ts'

/** The number of entries after which the synchronous directory walk yields, so that signals and timers can run. */
const ENTRIES_PER_TURN = 2048

/** Decides whether a path goes into the image. `search` excludes a directory but looks inside for paths to keep. */
export type PathSelection = (path: string, isDirectory: boolean) => 'keep' | 'skip' | 'search'

interface DirectoryOptions extends CredentialRules {
  readonly select?: PathSelection
  /** If true, builds the tree as fleetd 0.1 did: every entry is world-readable, and every mtime is zero. */
  readonly dropMetadata?: boolean
  /** Changes the entries after they have been screened. */
  readonly adjust?: (entries: readonly SourceEntry[]) => readonly SourceEntry[]
}

interface Walk {
  /** The root directory's path, with a trailing slash. */
  readonly prefix: string
  readonly select: PathSelection
  readonly signal: AbortSignal
  readonly kept: string[]
  /** The excluded directories that were searched for paths to keep. */
  readonly searched: string[]
  seen: number
}

type OnEntry = (location: string, path: string, info: BigIntStats) => void

/** Lists a directory as a tree. Only small files are read up front, to scan them for keys. */
export async function readDirectory(
  directory: string,
  signal: AbortSignal,
  { select = () => 'keep', dropMetadata = false, adjust = entries => entries, ...rules }: DirectoryOptions = {},
): Promise<Tree> {
  const root = resolve(directory)
  const prefix = join(root, '/')
  const walk = (onEntry: OnEntry, searched: string[] = []): Promise<void> =>
    inspectAll({ prefix, select, signal, kept: [], searched, seen: 0 }, onEntry)
  const isSettled = settledFiles()
  const settledStampOf = (location: string): string | undefined => {
    const info = infoOf(location)
    return info !== undefined && isSettled(location, info) ? stampOf(info) : undefined
  }
  const rootStamp = settledStampOf(prefix)
  const searched: string[] = []
  let isSnapshot = rootStamp !== undefined
  const listed: SourceEntry[] = []
  const stamps = new Map<string, string>()
  const what = `the content of ${quote(root)}`
  let bytes = 0
  await walk((location, path, info) => {
    const file = info.isFile() ? readFileEntry(location, path, info, isSettled) : undefined
    bytes += file?.size ?? 0
    assertFits(bytes, what)
    const entry = file ?? entryOf(location, path, info)
    listed.push(dropMetadata ? withoutMetadata(entry) : entry)
    stamps.set(path, file?.stamp ?? entryStampOf(info))
    isSnapshot &&= isSettled(location, info)
  }, searched)
  // If nothing had changed since before the walk, the listing shows the tree at one instant, and needs no second walk.
  // Each read still checks its file.
  isSnapshot &&=
    settledStampOf(prefix) === rootStamp && searched.every(path => settledStampOf(prefix + path) !== undefined)
  const warnings = new Warnings()
  const entries = await withoutKeys(listed, rules, warnings, signal)
  warnOfReferences(entries, [root, await realpath(root)], warnings)
  await warnOfCapabilities(root, entries, warnings, signal)
  return openTree(adjust(entries), warnings, async () => {
    if (isSnapshot) return
    const unseen = new Map(stamps)
    await walk((location, path, info) => {
      if (unseen.get(path) !== entryStampOf(info)) throw changed(location, unseen.has(path) ? 'changed' : 'was added')
      unseen.delete(path)
    })
    for (const path of unseen.keys()) throw changed(join(root, path), 'was removed')
  })
}

/**
 * Returns a stamp for change detection. A directory's timestamps are ignored, because they also change when an excluded
 * file is added or removed.
 */
const entryStampOf = (info: BigIntStats): string => (info.isDirectory() ? String(info.mode) : stampOf(info))

function infoOf(location: string): BigIntStats | undefined {
  try {
    return lstatSync(location, { bigint: true })
  } catch {
    return undefined
  }
}

function withoutMetadata(entry: SourceEntry): SourceEntry {
  if (entry.type === 'file') return { ...entry, mode: entry.mode | 0o004, mtimeSeconds: 0 }
  return entry.type === 'directory' ? { ...entry, mode: 0o755 } : entry
}

/** Calls `onEntry` for each selected path. It lists all names first, to refuse an oversized tree before any lstat. */
async function inspectAll(walk: Walk, onEntry: OnEntry): Promise<void> {
  await visit(walk, '', false)
  for (const path of walk.kept) {
    if (walk.seen++ % ENTRIES_PER_TURN === 0) await nextTurn().then(() => walk.signal.throwIfAborted())
    const location = walk.prefix + path
    try {
      onEntry(location, path, lstatSync(location, { bigint: true }))
    } catch (error) {
      throw lost(location, error)
    }
  }
}

/** Recursively collects the selected paths under `below`, which is empty or ends with a slash. */
async function visit(walk: Walk, below: string, isExcluded: boolean): Promise<void> {
  for (const child of childrenOf(walk.prefix + below, isExcluded)) {
    if (walk.seen++ % ENTRIES_PER_TURN === 0) await nextTurn().then(() => walk.signal.throwIfAborted())
    const path = below + child.name
    const verdict = walk.select(path, child.isDirectory())
    if (verdict === 'keep') add(walk, path)
    if (verdict === 'skip' || !child.isDirectory()) continue
    if (verdict === 'search') walk.searched.push(path)
    const known = walk.kept.length
    await visit(walk, `${path}/`, verdict === 'search')
    if (verdict === 'search' && walk.kept.length > known) add(walk, path)
  }
}

function childrenOf(directory: string, isExcluded: boolean): Dirent[] {
  try {
    return readdirSync(directory, { withFileTypes: true })
  } catch (error) {
    // Ignore errors in an excluded directory, so that users can work around an unreadable directory by excluding it.
    if (isExcluded) return []
    throw cannotRead(resolve(directory), error)
  }
}

function add(walk: Walk, path: string): void {
  if (walk.kept.push(path) > MAX_ENTRIES)
    throw new FleetError(
      'too-large',
      `${quote(walk.prefix)} has more than ${MAX_ENTRIES} entries, the limit for an image; exclude some files`,
    )
  assertPath(path, walk.prefix + path)
}

/** Builds the entry for a directory or symbolic link. Throws `refused` for a socket, pipe or device. */
function entryOf(location: string, path: string, info: BigIntStats): SourceEntry {
  if (info.isDirectory()) return { type: 'directory', path, mode: Number(info.mode) }
  const refused = (why: string): FleetError =>
    new FleetError('refused', `an image cannot hold ${quote(location)}: ${why}; remove it or leave it out`)
  if (!info.isSymbolicLink())
    throw refused(`it is ${info.isSocket() ? 'a socket' : info.isFIFO() ? 'a named pipe' : 'a device'}`)
  const target = readlinkSync(location, { encoding: 'buffer' })
  if (!isUtf8(target)) throw refused('it is a link whose target is not valid UTF-8')
  return { type: 'symlink', path, target: target.toString() }
}

import { isUtf8 } from 'node:buffer'
import type { Dirent, Stats } from 'node:fs'
import { lstat, readdir, readlink, realpath } from 'node:fs/promises'
import { join, resolve } from 'node:path'
import { FleetError } from '../errors.ts'
import { warnOfCapabilities } from './capabilities.ts'
import { assertPath, MAX_ENTRIES, type SourceEntry } from './entry.ts'
import { cannotRead, changed, lost, readFileEntry, stampOf } from './file.ts'
import { warnOfReferences } from './references.ts'
import { openTree, type Tree } from './tree.ts'
import { quote, Warnings } from './warnings.ts'

const PARALLEL_STATS = 64

/** `search` leaves a directory out, except for what is kept below it. */
export type PathSelection = (path: string, isDirectory: boolean) => 'keep' | 'skip' | 'search'

interface DirectoryOptions {
  readonly select?: PathSelection
  /** Builds what daemons from before uploads build: nothing is private, and every time is zero. */
  readonly dropMetadata?: boolean
}

interface Found {
  readonly entry: SourceEntry
  readonly stamp: string
}

interface Walk {
  readonly root: string
  readonly select: PathSelection
  readonly signal: AbortSignal
  readonly found: Map<string, Found>
}

/** Lists a directory. Reading the tree throws `conflict`, naming the path, once the directory has changed. */
export async function readDirectory(
  directory: string,
  signal: AbortSignal,
  { select = () => 'keep', dropMetadata = false }: DirectoryOptions = {},
): Promise<Tree> {
  const root = resolve(directory)
  const list = async (): Promise<Walk['found']> => {
    const walk: Walk = { root, select, signal, found: new Map() }
    await visit(walk, '', false)
    return walk.found
  }
  const first = await list()
  const entries = [...first.values()].map(({ entry }) => (dropMetadata ? withoutMetadata(entry) : entry))
  const warnings = new Warnings()
  await warnOfReferences(entries, [root, await realpath(root)], warnings)
  await warnOfCapabilities(root, entries, warnings, signal)
  const tree = await openTree(entries, warnings, signal)
  return {
    warnings: tree.warnings,
    async *bytes() {
      yield* tree.bytes()
      assertSame(root, first, await list())
    },
  }
}

function withoutMetadata(entry: SourceEntry): SourceEntry {
  if (entry.type === 'file') return { ...entry, mode: entry.mode | 0o004, mtimeSeconds: 0 }
  return entry.type === 'directory' ? { ...entry, mode: 0o755 } : entry
}

function assertSame(root: string, before: Walk['found'], after: Walk['found']): void {
  for (const [path, { stamp }] of before) {
    if (!after.has(path)) throw changed(join(root, path), 'was removed')
    if (after.get(path)?.stamp !== stamp) throw changed(join(root, path))
  }
  for (const path of after.keys()) if (!before.has(path)) throw changed(join(root, path), 'was added')
}

async function visit(walk: Walk, below: string, isExcluded: boolean): Promise<void> {
  const children = (await childrenOf(join(walk.root, below), isExcluded)).map(child => {
    const path = below === '' ? child.name : `${below}/${child.name}`
    return { path, isDirectory: child.isDirectory(), verdict: walk.select(path, child.isDirectory()) }
  })
  const kept = children.filter(({ verdict }) => verdict === 'keep').map(({ path }) => path)
  for (let at = 0; at < kept.length; at += PARALLEL_STATS) await add(walk, kept.slice(at, at + PARALLEL_STATS))
  for (const { path, isDirectory, verdict } of children) {
    if (!isDirectory || verdict === 'skip') continue
    walk.signal.throwIfAborted()
    const known = walk.found.size
    await visit(walk, path, verdict === 'search')
    if (verdict === 'search' && walk.found.size > known) await add(walk, [path])
  }
}

async function childrenOf(directory: string, isExcluded: boolean): Promise<Dirent[]> {
  try {
    return await readdir(directory, { withFileTypes: true })
  } catch (error) {
    // Excluding a directory is the remedy for one that cannot be read.
    if (isExcluded) return []
    throw cannotRead(directory, error)
  }
}

async function add({ root, found, signal }: Walk, paths: readonly string[]): Promise<void> {
  signal.throwIfAborted()
  if (found.size + paths.length > MAX_ENTRIES)
    throw new FleetError('too-large', `${quote(root)} has more than ${MAX_ENTRIES} entries; leave some out`)
  for (const each of await Promise.all(paths.map(path => inspect(root, path)))) found.set(each.entry.path, each)
}

async function inspect(root: string, path: string): Promise<Found> {
  const location = join(root, path)
  assertPath(path, location)
  try {
    const info = await lstat(location)
    const entry = await entryOf(location, path, info)
    // A directory's times change with files that are left out, too.
    return { entry, stamp: info.isDirectory() ? String(info.mode) : stampOf(info) }
  } catch (error) {
    throw lost(location, error)
  }
}

async function entryOf(location: string, path: string, info: Stats): Promise<SourceEntry> {
  if (info.isFile()) return readFileEntry(location, path, info)
  if (info.isDirectory()) return { type: 'directory', path, mode: info.mode }
  const refused = (why: string): FleetError =>
    new FleetError('refused', `an image cannot hold ${quote(location)}: ${why}; remove it or leave it out`)
  if (!info.isSymbolicLink())
    throw refused(`it is ${info.isSocket() ? 'a socket' : info.isFIFO() ? 'a named pipe' : 'a device'}`)
  const target = await readlink(location, { encoding: 'buffer' })
  if (!isUtf8(target)) throw refused('it links to a name that is not valid UTF-8')
  return { type: 'symlink', path, target: target.toString() }
}

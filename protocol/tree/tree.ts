import type { Writable } from 'node:stream'
import { pipeline } from 'node:stream/promises'
import { pack } from 'tar-stream'
import { FleetError } from '../errors.ts'
import { mtimesToKeep } from './bytecode.ts'
import { type FileEntry, headOf, isPrivate, MAX_PATH_BYTES, type SourceEntry } from './entry.ts'
import { quote, type Warnings } from './warnings.ts'

export interface Tree {
  /** What the image cannot keep, and what will not work on a host. */
  readonly warnings: readonly string[]
  /** The canonical tar. May be called more than once. */
  bytes(): AsyncIterable<Uint8Array>
}

const READ_AHEAD_FILES = 32
const SMALL_FILE_BYTES = 128 * 1024

type Pack = ReturnType<typeof pack>
type Header = Parameters<Pack['entry']>[0]

/**
 * The canonical tar is part of the image format. Entries are in depth-first order, sorted by the bytes of their names.
 * Owners are zero. Modes are 0644 or 0755, or 0600 or 0700 for what others cannot read. Times are zero, except for
 * Python sources with bytecode. Hard links are separate files. `entries` must hold the directories of every entry.
 */
export async function openTree(
  entries: readonly SourceEntry[],
  warnings: Warnings,
  signal: AbortSignal,
): Promise<Tree> {
  const sorted = entries
    .map(entry => ({ entry, key: Buffer.from(entry.path.replaceAll('/', '\0')) }))
    .sort((a, b) => Buffer.compare(a.key, b.key))
    .map(({ entry }) => entry)
  for (const entry of sorted) {
    if (entry.type === 'symlink') assertTarget(entry.path, entry.target)
    else warnOfMode(entry.type, entry.path, entry.mode, warnings)
  }
  const mtimes = await mtimesToKeep(sorted, warnings)
  return { warnings: warnings.lines(), bytes: () => tarOf(sorted, mtimes, signal) }
}

function assertTarget(path: string, target: string): void {
  if (target === '' || target.includes('\0') || Buffer.byteLength(target) > MAX_PATH_BYTES)
    throw new FleetError('refused', `an image cannot hold the link ${quote(path)}: its target is empty or too long`)
}

export function warnOfMode(type: 'file' | 'directory', path: string, mode: number, warnings: Warnings): void {
  if ((mode & 0o4000) !== 0) warnings.add('an image does not keep the setuid bit', path)
  if ((mode & 0o2000) !== 0) warnings.add('an image does not keep the setgid bit', path)
  if ((mode & 0o1000) !== 0) warnings.add('an image does not keep the sticky bit', path)
  if (type === 'directory' && (mode & 0o002) !== 0)
    warnings.add('a world-writable directory is read-only on a host, unless it is listed under "writable"', path)
  if (type === 'file' && (mode & 0o100) === 0 && (mode & 0o011) !== 0)
    warnings.add('a file that its owner cannot execute is not executable on a host', path)
}

async function* tarOf(
  entries: readonly SourceEntry[],
  mtimes: ReadonlyMap<string, number>,
  signal: AbortSignal,
): AsyncGenerator<Uint8Array> {
  const tar = pack()
  const write = async (): Promise<void> => {
    for (const entry of readAhead(entries)) {
      signal.throwIfAborted()
      await append(tar, entry, headerOf(entry, mtimes.get(entry.path) ?? 0))
    }
    tar.finalize()
  }
  const writing = write().catch(error => tar.destroy(error as Error))
  try {
    for await (const piece of tar) yield piece as Uint8Array
  } finally {
    tar.destroy()
    await writing
  }
}

/** Starts to read small files before their turn, so that their system calls overlap. */
function* readAhead(entries: readonly SourceEntry[]): Generator<SourceEntry> {
  const started: SourceEntry[] = []
  for (const entry of entries) {
    started.push(entry.type === 'file' && entry.size <= SMALL_FILE_BYTES ? preloaded(entry) : entry)
    if (started.length > READ_AHEAD_FILES) yield started.shift()!
  }
  yield* started
}

function preloaded(file: FileEntry): FileEntry {
  const content = headOf(file, file.size)
  // A failure surfaces when it is the file's turn.
  content.catch(() => undefined)
  return {
    ...file,
    async *read() {
      const bytes = await content
      if (bytes.byteLength > 0) yield bytes
    },
  }
}

function headerOf(entry: SourceEntry, mtimeSeconds: number): Header {
  const common = { name: entry.path, mtime: new Date(mtimeSeconds * 1000), uid: 0, gid: 0, uname: '', gname: '' }
  if (entry.type === 'symlink') return { ...common, type: 'symlink', linkname: entry.target, mode: 0o777 }
  const mask = isPrivate(entry.type, entry.mode) ? 0o700 : 0o777
  if (entry.type === 'directory') return { ...common, name: `${entry.path}/`, type: 'directory', mode: 0o755 & mask }
  return { ...common, type: 'file', size: entry.size, mode: ((entry.mode & 0o100) !== 0 ? 0o755 : 0o644) & mask }
}

function append(tar: Pack, entry: SourceEntry, header: Header): Promise<void> {
  if (entry.type === 'file') return pipeline(entry.read(), tar.entry(header) as unknown as Writable)
  return new Promise((resolve, reject) => {
    tar.entry(header, error => (error == null ? resolve() : reject(error)))
  })
}

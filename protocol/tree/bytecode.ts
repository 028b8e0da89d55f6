import { type FileEntry, headOf, type SourceEntry } from './entry.ts'
import type { Warnings } from './warnings.ts'

/** `DIR/__pycache__/NAME.TAG[.opt-N].pyc` is compiled from `DIR/NAME.py` (PEP 3147, PEP 488). */
const CACHED = /^(|.*\/)__pycache__\/([^/]+?)\.[^./]+(?:\.opt-\w+)?\.pyc$/s
/** The size of a .pyc header: magic number, flags, and the source's mtime and size (PEP 552). */
const HEADER_BYTES = 16
const HASH_BASED = 0b1
/** The latest time that tar-stream writes correctly. */
const MAX_MTIME_SECONDS = 2 ** 31 - 1

const STALE = 'the bytecode does not match its source, so Python will compile it again; run "python3 -m compileall"'

/**
 * Returns the mtimes, in seconds, that the image must preserve. A Python source file needs its mtime if its cached
 * bytecode is validated against that mtime.
 */
export function mtimesToKeep(entries: readonly SourceEntry[], warnings: Warnings): Map<string, number> {
  const sources = new Map<string, FileEntry>()
  for (const entry of entries) if (entry.type === 'file' && entry.path.endsWith('.py')) sources.set(entry.path, entry)
  const kept = new Map<string, number>()
  for (const entry of entries) {
    if (!entry.path.endsWith('.pyc')) continue
    const [, directory, name] = CACHED.exec(entry.path) ?? []
    const source = name === undefined ? undefined : sources.get(`${directory}${name}.py`)
    if (source === undefined || entry.type !== 'file' || entry.size < HEADER_BYTES) continue
    const header = headOf(entry, HEADER_BYTES)
    if (header.toString('latin1', 2, 4) !== '\r\n' || (header.readUInt32LE(4) & HASH_BASED) !== 0) continue
    const mtime = Math.max(0, Math.min(source.mtimeSeconds, MAX_MTIME_SECONDS))
    kept.set(source.path, mtime)
    if (header.readUInt32LE(8) !== mtime || header.readUInt32LE(12) !== source.size) warnings.add(STALE, entry.path)
  }
  return kept
}

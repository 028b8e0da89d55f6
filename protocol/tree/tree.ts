import { FleetError } from '../errors.ts'
import { mtimesToKeep } from './bytecode.ts'
import { isPrivate, MAX_PATH_BYTES, type SourceEntry } from './entry.ts'
import { joinParts, type Part, type Tree } from './parts.ts'
import { BLOCK_BYTES, encodeHeader, headerBytes, padded, type TarHeader } from './tar-header.ts'
import { quote, type Warnings } from './warnings.ts'

const END_OF_TAR: Part = { size: 2 * BLOCK_BYTES, identity: 'end', read: into => void into.fill(0) }

/**
 * Builds the canonical tar, whose layout is part of the image format. Entries are in depth-first order, sorted by the
 * bytes of their names. Owners are zero. Modes are 0644 or 0755, or 0600 or 0700 for private entries. Times are zero,
 * except for Python sources with bytecode. Hard links are separate files. `entries` must include all parent
 * directories.
 */
export function openTree(
  entries: readonly SourceEntry[],
  warnings: Warnings,
  assertUnchanged: Tree['assertUnchanged'] = () => undefined,
): Tree {
  const sorted = entries
    .map(entry => ({ entry, key: sortKeyOf(entry.path) }))
    .sort((a, b) => (a.key < b.key ? -1 : 1))
    .map(({ entry }) => entry)
  for (const entry of sorted) {
    if (entry.type === 'symlink') assertTarget(entry.path, entry.target)
    else warnOfMode(entry.type, entry.path, entry.mode, warnings)
  }
  const mtimes = mtimesToKeep(sorted, warnings)
  const members = sorted.map(entry => new Member(entry, mtimes.get(entry.path) ?? 0))
  return joinParts([...members, END_OF_TAR], warnings.lines(), assertUnchanged)
}

/** Returns a sort key with one character per UTF-8 byte, so that string comparison gives byte order. */
function sortKeyOf(path: string): string {
  const bytes = Buffer.byteLength(path) === path.length ? path : Buffer.from(path).toString('latin1')
  return bytes.replaceAll('/', '\0')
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
    warnings.add('a world-writable directory becomes read-only when deployed, unless listed under "writable"', path)
  if (type === 'file' && (mode & 0o100) === 0 && (mode & 0o011) !== 0)
    warnings.add("a file without the owner's execute permission will not be executable on a host", path)
}

/** An entry in the tar: its header, its content, and zeros up to the next block. */
class Member implements Part {
  readonly #entry: SourceEntry
  readonly #header: TarHeader
  readonly #headerBytes: number
  readonly size: number

  constructor(entry: SourceEntry, mtimeSeconds: number) {
    this.#entry = entry
    this.#header = headerOf(entry, mtimeSeconds)
    this.#headerBytes = headerBytes(this.#header)
    this.size = this.#headerBytes + padded(this.#header.size)
  }

  get name(): string {
    return this.#header.name
  }

  get identity(): string | undefined {
    const { name, linkname, mode, mtimeSeconds } = this.#header
    const content = this.#entry.type === 'file' ? this.#entry.version : linkname
    return content === undefined ? undefined : `${name}\0${mode} ${mtimeSeconds} ${content}`
  }

  read(into: Uint8Array, position: number): void {
    const start = position < this.#headerBytes ? encodeHeader(this.#header).copy(into, 0, position) : 0
    const end = Math.max(start, Math.min(into.byteLength, this.#headerBytes + this.#header.size - position))
    if (end > start && this.#entry.type === 'file')
      this.#entry.read(into.subarray(start, end), position + start - this.#headerBytes)
    into.fill(0, end)
  }
}

function headerOf(entry: SourceEntry, mtimeSeconds: number): TarHeader {
  const { type, path: name } = entry
  if (type === 'symlink') return { type, name, linkname: entry.target, mode: 0o777, size: 0, mtimeSeconds }
  const mask = isPrivate(type, entry.mode) ? 0o700 : 0o777
  if (type === 'directory') return { type, name: `${name}/`, linkname: '', mode: 0o755 & mask, size: 0, mtimeSeconds }
  const mode = ((entry.mode & 0o100) !== 0 ? 0o755 : 0o644) & mask
  return { type, name, linkname: '', mode, size: entry.size, mtimeSeconds }
}

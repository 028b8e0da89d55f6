import {
  assertFits,
  assertPath,
  MAX_ENTRIES,
  MAX_PATH_BYTES,
  type PathSelection,
  quote,
  type SourceEntry,
} from '../../../protocol/tree/index.ts'

/** The error for an archive entry that cannot go into an image. The caller adds the archive's name to the message. */
export class MemberError extends Error {
  constructor(name: string, why: string) {
    super(`${quote(name)} ${why}`)
  }
}

type Unnamed<T> = T extends unknown ? Omit<T, 'path'> : never

/** Normalizes an archive entry's name to a relative path. The root becomes the empty string. */
function pathOf(name: string): string {
  // Reject huge names early, because all names are kept in memory. Allow twice the path limit here, because the raw
  // name may contain a "./" or slashes that are removed below.
  if (name.length > 2 * MAX_PATH_BYTES) assertPath(name, name)
  const parts = name.split('/').filter(part => part !== '' && part !== '.')
  if (name.startsWith('/') || parts.includes('..'))
    throw new MemberError(name, 'points outside the archive; recreate the archive with relative paths')
  return parts.join('/')
}

function parentsOf(path: string): string[] {
  return [...path.matchAll(/\//g)].map(({ index }) => path.slice(0, index))
}

/** Collects an archive's entries. As in extraction, a later entry replaces an earlier one with the same name. */
export class Listing {
  readonly #members = new Map<string, SourceEntry>()
  readonly #select: PathSelection
  #count = 0
  #bytes = 0

  constructor(select: PathSelection) {
    this.#select = select
  }

  isKept(name: string): boolean {
    return this.#select(pathOf(name), false) === 'keep'
  }

  /**
   * Checks a file's size and path before it is unpacked. Excluded files are unpacked too, so they count towards the
   * size limit.
   */
  expectFile(name: string, size: number): void {
    this.#bytes += size
    assertFits(this.#bytes, 'the content of the archive')
    if (this.isKept(name)) assertPath(pathOf(name), pathOf(name))
  }

  add(name: string, member: Unnamed<SourceEntry>): void {
    const path = pathOf(name)
    if (path === '' && member.type === 'directory') return
    if (path === '') throw new MemberError(name, 'is not a valid file name')
    if (member.type === 'symlink' && member.target.length > MAX_PATH_BYTES)
      throw new MemberError(name, 'is a symbolic link whose target is too long')
    if (++this.#count > MAX_ENTRIES)
      throw new MemberError(name, `makes the archive exceed the limit of ${MAX_ENTRIES} entries`)
    this.#members.set(path, { ...member, path })
  }

  addHardLink(name: string, target: string): void {
    const original = this.#members.get(pathOf(target))
    if (original === undefined || original.type === 'directory')
      throw new MemberError(name, `is a hard link to ${quote(target)}, which is not a file in the archive`)
    this.add(name, original)
  }

  /** Throws for a special file, such as a device or a named pipe, unless it is excluded. */
  addSpecial(name: string, what: string): void {
    if (this.isKept(name)) throw new MemberError(name, `is ${what}, which an image cannot hold; leave it out`)
  }

  /** Returns the selected entries and all their parent directories. */
  entries(): SourceEntry[] {
    const kept = new Map<string, SourceEntry>()
    for (const [path, member] of this.#members) {
      if (this.#select(path, member.type === 'directory') !== 'keep') continue
      assertPath(path, path)
      kept.set(path, member)
      for (const parent of parentsOf(path)) {
        const directory = this.#members.get(parent) ?? { type: 'directory', path: parent, mode: 0o755 }
        if (directory.type !== 'directory')
          throw new MemberError(path, `has the parent path ${quote(parent)}, which is not a directory`)
        kept.set(parent, directory)
      }
      if (kept.size > MAX_ENTRIES)
        throw new MemberError(path, `makes the archive exceed the limit of ${MAX_ENTRIES} entries`)
    }
    return [...kept.values()]
  }
}

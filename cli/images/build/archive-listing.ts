import {
  assertFits,
  assertPath,
  MAX_ENTRIES,
  MAX_PATH_BYTES,
  type PathSelection,
  quote,
  type SourceEntry,
} from '../../../protocol/tree/index.ts'

/** A member that an image cannot hold. The message is complete but for the name of the archive. */
export class MemberError extends Error {
  constructor(name: string, why: string) {
    super(`${quote(name)} ${why}`)
  }
}

type Unnamed<T> = T extends unknown ? Omit<T, 'path'> : never

/** A member's name as a path in the tree; empty for the root. */
function pathOf(name: string): string {
  // A header can hold megabytes, and every name is kept in memory. Archivers add a "./" or a slash.
  if (name.length > 2 * MAX_PATH_BYTES) assertPath(name, name)
  const parts = name.split('/').filter(part => part !== '' && part !== '.')
  if (name.startsWith('/') || parts.includes('..'))
    throw new MemberError(name, 'leads out of the archive; pack it again with relative paths')
  return parts.join('/')
}

function parentsOf(path: string): string[] {
  return [...path.matchAll(/\//g)].map(({ index }) => path.slice(0, index))
}

/** The members of an archive, as they would be after extraction: of two with one name, the later one counts. */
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

  /** Refuses a file by its header, before its content is unpacked. One that is left out is unpacked too. */
  expectFile(name: string, size: number): void {
    this.#bytes += size
    assertFits(this.#bytes, 'the content of the archive')
    if (this.isKept(name)) assertPath(pathOf(name), pathOf(name))
  }

  add(name: string, member: Unnamed<SourceEntry>): void {
    const path = pathOf(name)
    if (path === '' && member.type === 'directory') return
    if (path === '') throw new MemberError(name, 'is not a name that a file can have')
    if (member.type === 'symlink' && member.target.length > MAX_PATH_BYTES)
      throw new MemberError(name, 'links to a name that is too long')
    if (++this.#count > MAX_ENTRIES) throw new MemberError(name, `is past the limit of ${MAX_ENTRIES} entries`)
    this.#members.set(path, { ...member, path })
  }

  addHardLink(name: string, target: string): void {
    const original = this.#members.get(pathOf(target))
    if (original === undefined || original.type === 'directory')
      throw new MemberError(name, `is a hard link to ${quote(target)}, which is not a file of the archive`)
    this.add(name, original)
  }

  /** Refuses a member that is no file, directory or link, unless it is excluded. */
  addSpecial(name: string, what: string): void {
    if (this.isKept(name)) throw new MemberError(name, `is ${what}, which an image cannot hold; leave it out`)
  }

  /** The members that are selected, and every directory above them. */
  entries(): SourceEntry[] {
    const kept = new Map<string, SourceEntry>()
    for (const [path, member] of this.#members) {
      if (this.#select(path, member.type === 'directory') !== 'keep') continue
      assertPath(path, path)
      kept.set(path, member)
      for (const parent of parentsOf(path)) {
        const directory = this.#members.get(parent) ?? { type: 'directory', path: parent, mode: 0o755 }
        if (directory.type !== 'directory')
          throw new MemberError(path, `lies below ${quote(parent)}, which is not a directory`)
        kept.set(parent, directory)
      }
      if (kept.size > MAX_ENTRIES) throw new MemberError(path, `is past the limit of ${MAX_ENTRIES} entries`)
    }
    return [...kept.values()]
  }
}

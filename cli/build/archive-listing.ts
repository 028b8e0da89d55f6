import { assertPath, MAX_ENTRIES, type PathSelection, quote, type SourceEntry } from '../../protocol/tree/index.ts'

/** A member that an image cannot hold. The message is complete but for the name of the archive. */
export class MemberError extends Error {
  constructor(name: string, why: string) {
    super(`${quote(name)} ${why}`)
  }
}

type Unnamed<T> = T extends unknown ? Omit<T, 'path'> : never

/** A member's name as a path in the tree; empty for the root. */
function pathOf(name: string): string {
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

  constructor(select: PathSelection) {
    this.#select = select
  }

  isKept(name: string): boolean {
    return this.#select(pathOf(name), false) === 'keep'
  }

  add(name: string, member: Unnamed<SourceEntry>): void {
    const path = pathOf(name)
    if (path === '' && member.type === 'directory') return
    if (path === '') throw new MemberError(name, 'is not a name that a file can have')
    if (this.#members.size >= MAX_ENTRIES) throw new MemberError(name, `is past the limit of ${MAX_ENTRIES} entries`)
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

import { readSync } from 'node:fs'
import { FleetError } from '../../../protocol/errors.ts'
import type { Digest } from '../../../protocol/index.ts'
import { MAX_ENTRIES, MAX_NAME_BYTES, MAX_PATH_BYTES } from '../../../protocol/tree/index.ts'
import { bufferReader, type ContentReader, type Range, readRange } from './reader.ts'
import { endOf, type TarHeader, tarHeaders } from './tar.ts'

export interface FileEntry extends Range {
  readonly type: 'file'
  readonly path: string
  readonly mode: number
  /** The modification time, or zero if the image records none. */
  readonly mtimeSeconds: number
  /** The content of a generated file, which is not stored in the image. */
  readonly inline?: Uint8Array
}

/** A file, directory or symbolic link of an unpacked image. `path` is relative, and has no `.` or `..`. */
export type Entry =
  | FileEntry
  | { readonly type: 'directory'; readonly path: string; readonly mode: number }
  | { readonly type: 'symlink'; readonly path: string; readonly target: string }

/** An image, and how its content divides into entries. */
export interface ImageLayout {
  readonly digest: Digest
  readonly size: number
  /** The encoded chunk index. */
  readonly index: Uint8Array
  readonly entries: 'tar' | readonly Entry[]
}

/** An entry, and the range of the image that determines it: in a tar, its headers, content and padding. */
export interface Member {
  readonly entry: Entry
  readonly start: number
  readonly end: number
}

/** Lists an image's entries in order. Throws `refused` for an entry that cannot be unpacked safely. */
export async function* entriesOf(reader: ContentReader, entries: ImageLayout['entries']): AsyncGenerator<Entry> {
  if (entries !== 'tar') return yield* entries
  for await (const { entry } of membersOf(reader, () => undefined)) yield entry
}

/** Like `entriesOf`, for a tar. `known` may supply the member that starts at an offset, which is then not read. */
export async function* membersOf(
  reader: ContentReader,
  known: (start: number) => Member | undefined,
): AsyncGenerator<Member> {
  let headers: AsyncGenerator<TarHeader> | undefined
  for (let start = 0, count = 1; ; count++) {
    let member = known(start)
    headers = member === undefined ? (headers ?? tarHeaders(reader, start)) : undefined
    const header: TarHeader | undefined = headers && (await headers.next()).value
    if (header !== undefined) member = { entry: entryOf(header), start, end: endOf(header) }
    if (member === undefined) return
    if (count > MAX_ENTRIES) throw new FleetError('refused', `the image has more than ${MAX_ENTRIES} entries`)
    yield member
    start = member.end
  }
}

export const readContent = (
  reader: ContentReader,
  entry: FileEntry,
  take: Parameters<typeof readRange>[2],
): Promise<boolean> => readRange(entry.inline === undefined ? reader : bufferReader(entry.inline), entry, take)

let scratch = Buffer.alloc(0)

/** Compares an open file's content with the entry's. The caller must have checked the size. */
export const hasContent = (file: number, reader: ContentReader, entry: FileEntry): Promise<boolean> =>
  readContent(reader, entry, (piece, position) => {
    if (scratch.byteLength < piece.byteLength) scratch = Buffer.allocUnsafeSlow(2 * piece.byteLength)
    return piece.compare(scratch, 0, readSync(file, scratch, 0, piece.byteLength, position)) === 0
  })

/** A file's mode in a sealed slot. The owner keeps read access, which is needed to run, scan and sync the slot. */
export const sealedModeOf = ({ mode }: FileEntry): number => (mode & 0o555) | 0o400

export const isBelowAny = (path: string, roots: readonly string[]): boolean =>
  roots.some(root => path === root || path.startsWith(`${root}/`))

export const parentOf = (path: string): string => path.slice(0, Math.max(0, path.lastIndexOf('/')))

export const refusedPath = (path: string, why: string): FleetError =>
  new FleetError('refused', `the image contains the path ${JSON.stringify(path.slice(0, 200))}, which ${why}`)

function entryOf({ name, type, mode, mtimeSeconds, offset, size, target }: TarHeader): Entry {
  const path = pathOf(name)
  if (type === 'file') return { type, path, mode, mtimeSeconds, offset, size }
  if (type === 'directory') return { type, path, mode }
  if (type !== 'symlink')
    throw new FleetError(
      'refused',
      `the image contains ${JSON.stringify(name)} of type ${type}; only files, directories and symbolic links are unpacked`,
    )
  if (target === '' || target.includes('\0') || Buffer.byteLength(target) > MAX_PATH_BYTES)
    throw new FleetError(
      'refused',
      `the image contains the symbolic link ${JSON.stringify(name)}, whose target is empty, too long or invalid`,
    )
  return { type, path, target }
}

function pathOf(name: string): string {
  const parts = name.split('/').filter(part => part !== '' && part !== '.')
  if (name.startsWith('/') || name.includes('\0') || parts.includes('..') || parts.length === 0)
    throw refusedPath(name, 'is not a relative path inside the image')
  // Decoding replaces invalid UTF-8 with U+FFFD, which no path in a valid image contains.
  if (name.includes('\ufffd')) throw refusedPath(name, 'is not valid UTF-8')
  const bytes = Buffer.byteLength(name)
  if (
    bytes > MAX_PATH_BYTES ||
    (bytes > MAX_NAME_BYTES && parts.some(part => Buffer.byteLength(part) > MAX_NAME_BYTES))
  )
    throw refusedPath(name, 'is too long for a file system')
  return parts.join('/')
}

// What reading and writing a copy share. Names are bytes, since they need not be UTF-8. An app can put a link in place of any
// entry at any moment, so each is reached through its open directory, and never by a longer path.
import { type BigIntStats, closeSync, constants, fstatSync, openSync, readSync } from 'node:fs'
import { dataRanges, type Range, type Xattrs } from './system-calls.ts'

const O_PATH = 0o10000000
const SLASH = Buffer.from('/')

export interface Attributes {
  readonly mode: number
  readonly uid: number
  readonly gid: number
  readonly mtimeNs: bigint
  readonly xattrs: Xattrs
}

export interface SourceFile {
  readonly descriptor: number
  readonly size: number
  readonly attributes: Attributes
}

/** Receives a tree, depth first. Whatever else it has in a directory is deleted when that is left. */
export interface Sink {
  enter(name: Buffer): void
  /** Without attributes, the directory stays as it was made. */
  leave(attributes?: Attributes): void
  /** The file is as it was in the last pass. */
  keep(name: Buffer): void
  file(name: Buffer, file: SourceFile): void
  symlink(name: Buffer, target: Buffer, attributes: Attributes): void
  fifo(name: Buffer, attributes: Attributes): void
  /** `path` leads from the top of the tree to a file of this pass. */
  hardLink(name: Buffer, path: Buffer): void
}

export const pathOf = (descriptor: number): string => `/proc/self/fd/${descriptor}`

/** The path of an entry of an open directory, for calls that do not follow a link. */
export function entryOf(directory: number, name: Uint8Array): Buffer {
  const text = Buffer.from(name).toString('latin1')
  if (/^\.{0,2}$|[/\0]/.test(text)) throw new Error(`${JSON.stringify(text)} is not a valid file name`)
  return Buffer.from(`${pathOf(directory)}/${text}`, 'latin1')
}

export const joined = (path: Buffer, name: Buffer): Buffer =>
  path.length === 0 ? name : Buffer.concat([path, SLASH, name])

export const openDirectory = (path: string | Buffer): number =>
  openSync(path, constants.O_RDONLY | constants.O_DIRECTORY | constants.O_NOFOLLOW)

/** Opens a regular file. Anything else is left unopened, since opening a device or a FIFO has effects. */
export function openFile(path: Buffer, flags: number): number {
  return using(openSync(path, O_PATH | constants.O_NOFOLLOW), handle => {
    if (!fstatSync(handle).isFile()) throw Object.assign(new Error('it is not a regular file'), { code: 'ELOOP' })
    return openSync(pathOf(handle), flags)
  })
}

export function using<T>(descriptor: number, work: (descriptor: number) => T): T {
  try {
    return work(descriptor)
  } finally {
    closeSync(descriptor)
  }
}

/** Calls `work` with the `entryOf` a path below an open directory. */
export function beneath<T>(directory: number, path: Buffer, work: (entry: Buffer, parent: number) => T): T {
  const slash = path.indexOf(SLASH)
  if (slash < 0) return work(entryOf(directory, path), directory)
  const child = openDirectory(entryOf(directory, path.subarray(0, slash)))
  return using(child, () => beneath(child, path.subarray(slash + 1), work))
}

export const statOf = (descriptor: number): BigIntStats => fstatSync(descriptor, { bigint: true })

export const attributesOf = ({ mode, uid, gid, mtimeNs }: BigIntStats, xattrs: Xattrs = []): Attributes => ({
  mode: Number(mode) & 0o7777,
  uid: Number(uid),
  gid: Number(gid),
  mtimeNs,
  xattrs,
})

/** Returns the part of `buffer` that was filled, which is short only at the end of the file. */
export function readAt(descriptor: number, buffer: Buffer, { offset, length }: Range): Buffer {
  let filled = 0
  for (let read = -1; read !== 0 && filled < length; filled += read)
    read = readSync(descriptor, buffer, filled, length - filled, offset + filled)
  return buffer.subarray(0, filled)
}

export interface Piece extends Range {
  readonly isHole: boolean
}

/** Cuts a file into its holes, and pieces of data of at most `maxBytes`. */
export function* piecesOf({ descriptor, size }: Omit<SourceFile, 'attributes'>, maxBytes: number): Generator<Piece> {
  let at = 0
  for (const { offset, length } of dataRanges(descriptor, size)) {
    if (offset > at) yield { offset: at, length: offset - at, isHole: true }
    for (at = offset; at < offset + length; at += maxBytes)
      yield { offset: at, length: Math.min(maxBytes, offset + length - at), isHole: false }
    at = offset + length
  }
  if (at < size) yield { offset: at, length: size - at, isHole: true }
}

export const errorCode = (error: unknown): string => (error as NodeJS.ErrnoException).code ?? ''

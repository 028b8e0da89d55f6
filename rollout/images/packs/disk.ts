import fs from 'node:fs'
import { mkdir, readdir, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { directEndOf } from './direct-io.ts'
import { encodeTable, OPEN, type PackEntry } from './format.ts'

/**
 * The file operations on packs, abstracted so that tests can simulate crashes. A failed operation rejects with the
 * underlying system error.
 */
export interface Disk {
  list(): Promise<readonly string[]>
  /** Opens an existing file for reading and writing. */
  open(name: string): Promise<DiskFile>
  /** Creates an empty file. */
  create(name: string): Promise<DiskFile>
  /** Unlinks a file. Open handles can still read it. */
  remove(name: string): Promise<void>
  /** Syncs the directory. */
  sync(): Promise<void>
}

export interface DiskFile {
  /** Returns the number of bytes read, which is less than requested only at the end of the file. */
  read(into: Uint8Array, position: number): Promise<number>
  /** Writes all parts, or rejects, possibly after a partial write. */
  write(parts: readonly Uint8Array[], position: number): Promise<void>
  /** Like `write`, for appends. It may bypass the page cache and pad the file with up to a block of zeros. */
  writeCold(parts: readonly Uint8Array[], position: number): Promise<void>
  size(): Promise<number>
  truncate(size: number): Promise<void>
  /** Resolves once all written data is durable. */
  sync(): Promise<void>
  close(): Promise<void>
}

const [open, fdatasync, fstat, ftruncate, close] = [
  promisify(fs.open),
  promisify(fs.fdatasync),
  promisify(fs.fstat),
  promisify(fs.ftruncate),
  promisify(fs.close),
]

/** The maximum number of buffers per writev(2) call (IOV_MAX on Linux). */
const MAX_PARTS = 1024

/** A `Disk` backed by a real directory, which is created if it is missing. */
export async function folder(path: string): Promise<Disk> {
  await mkdir(path, { recursive: true, mode: 0o700 })
  return {
    list: () => readdir(path),
    open: async name => openFile(join(path, name), 'r+'),
    create: async name => openFile(join(path, name), 'wx+'),
    remove: name => rm(join(path, name), { force: true }),
    async sync() {
      const fd = await open(path, 'r')
      try {
        await fdatasync(fd)
      } finally {
        await close(fd)
      }
    },
  }
}

/** Opens a `DiskFile`. It uses raw descriptors and callbacks, because a FileHandle doubles the time per chunk. */
async function openFile(path: string, flags: 'r+' | 'wx+'): Promise<DiskFile> {
  const fd = await open(path, flags, 0o600)
  const direct = directEndOf(path)
  const readOnce = (into: Uint8Array, position: number): Promise<number> =>
    new Promise((resolve, reject) => {
      fs.read(fd, into, 0, into.byteLength, position, (error, count) =>
        error === null ? resolve(count) : reject(error),
      )
    })
  const writeOnce = (parts: readonly Uint8Array[], position: number): Promise<number> =>
    new Promise((resolve, reject) => {
      fs.writev(fd, parts, position, (error, count) => (error === null ? resolve(count) : reject(error)))
    })
  const write: DiskFile['write'] = async (parts, position) => {
    direct.changed()
    for (let left = parts, at = position; left.length > 0;) {
      const count = await writeOnce(left.slice(0, MAX_PARTS), at)
      at += count
      left = behind(left, count)
    }
  }
  return {
    async read(into, position) {
      let done = 0
      while (done < into.byteLength) {
        const count = await readOnce(done === 0 ? into : into.subarray(done), position + done)
        if (count === 0) break
        done += count
      }
      return done
    },
    write,
    async writeCold(parts, position) {
      if (!(await direct.write(parts, position))) await write(parts, position)
    },
    size: async () => (await fstat(fd)).size,
    // A truncated pack is rarely appended to again, so close its O_DIRECT descriptor.
    truncate: size => direct.close().then(() => ftruncate(fd, size)),
    sync: () => fdatasync(fd),
    close: () => direct.close().finally(() => close(fd)),
  }
}

/** Drops the first `count` bytes from a list of buffers. */
function behind(parts: readonly Uint8Array[], count: number): readonly Uint8Array[] {
  let at = 0
  let left = count
  while (at < parts.length && left >= parts[at]!.byteLength) left -= parts[at++]!.byteLength
  return left === 0 ? parts.slice(at) : [parts[at]!.subarray(left), ...parts.slice(at + 1)]
}

const SECTOR = 4096

/** Reads up to `length` bytes. Unreadable sectors are returned as zeros, so only the records in them are lost. */
export async function readTolerant(file: DiskFile, position: number, length: number): Promise<Buffer> {
  const bytes = Buffer.alloc(length)
  const readInto = async (into: Buffer, at: number): Promise<number | 'unreadable'> =>
    file.read(into, at).catch((error: NodeJS.ErrnoException) => {
      if (error.code !== 'EIO') throw error
      return 'unreadable'
    })
  const all = await readInto(bytes, position)
  if (all !== 'unreadable') return bytes.subarray(0, all)
  const end = Math.min(length, (await file.size()) - position)
  for (let at = 0; at < end;) {
    const next = Math.min(end, at + SECTOR - ((position + at) % SECTOR))
    const piece = bytes.subarray(at, next)
    if ((await readInto(piece, position + at)) === 'unreadable') piece.fill(0)
    at = next
  }
  return bytes.subarray(0, Math.max(0, end))
}

/**
 * Truncates an unsealed pack after `end`, leaving the OPEN marker as its last bytes. The marker is written first, so
 * the file never ends in chunk data.
 */
export async function endAt(file: DiskFile, end: number): Promise<void> {
  await file.write([OPEN], end)
  await file.truncate(end + OPEN.byteLength)
}

/** Appends the table of records to a pack. Never rejects: a pack without a table is valid, only slower to open. */
export async function seal(file: DiskFile, entries: readonly PackEntry[], end: number): Promise<void> {
  const table = encodeTable(entries)
  await file
    .write([table], end)
    .then(() => file.truncate(end + table.byteLength)) // the table must be at the very end
    .then(() => file.sync())
    .catch(() => undefined)
}

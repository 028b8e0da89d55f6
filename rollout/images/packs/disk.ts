import fs from 'node:fs'
import { mkdir, readdir, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { directEndOf } from './direct.ts'
import { type Entry, encodeTable, OPEN } from './format.ts'

/** The few things that packs ask of a file system, so that tests can lose what was not synced. Everything rejects with the system's error. */
export interface Disk {
  list(): Promise<readonly string[]>
  /** For reading and writing. */
  open(name: string): Promise<DiskFile>
  /** A new, empty file. */
  create(name: string): Promise<DiskFile>
  /** Whoever has it open can go on reading. */
  remove(name: string): Promise<void>
  /** Which files there are is on disk when it resolves. */
  sync(): Promise<void>
}

export interface DiskFile {
  /** Bytes that were read: fewer than asked for only at the end of the file. */
  read(into: Uint8Array, position: number): Promise<number>
  /** All of it, or it rejects; a part may have been written then. */
  write(parts: readonly Uint8Array[], position: number): Promise<void>
  /** As `write`, at the end of the file, of what nobody is about to read: it may pass the system's cache by, and have up to a block of zeros behind it. */
  writeCold(parts: readonly Uint8Array[], position: number): Promise<void>
  size(): Promise<number>
  truncate(size: number): Promise<void>
  /** What was written is on disk when it resolves. */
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

/** Parts that one call writes at most (IOV_MAX of Linux, writev(2)). */
const MAX_PARTS = 1024

/** A folder of the real file system, which is made where it is missing. */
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

/** Numbers and callbacks: a FileHandle costs twice the time for a chunk. */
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
    for (let left = parts, at = position; left.length > 0; ) {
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
    // A pack that is cut is seldom added to again.
    truncate: size => direct.close().then(() => ftruncate(fd, size)),
    sync: () => fdatasync(fd),
    close: () => direct.close().finally(() => close(fd)),
  }
}

/** What is left of the parts behind their first `count` bytes. */
function behind(parts: readonly Uint8Array[], count: number): readonly Uint8Array[] {
  let at = 0
  let left = count
  while (at < parts.length && left >= parts[at]!.byteLength) left -= parts[at++]!.byteLength
  return left === 0 ? parts.slice(at) : [parts[at]!.subarray(left), ...parts.slice(at + 1)]
}

const SECTOR = 4096

/** The bytes from there on, fewer at the end of the file. Where a sector cannot be read there are zeros: it is damage like any other, and costs what was in it alone. */
export async function readSound(file: DiskFile, position: number, length: number): Promise<Buffer> {
  const bytes = Buffer.alloc(length)
  const readInto = async (into: Buffer, at: number): Promise<number | 'unreadable'> =>
    file.read(into, at).catch((error: NodeJS.ErrnoException) => {
      if (error.code !== 'EIO') throw error
      return 'unreadable'
    })
  const all = await readInto(bytes, position)
  if (all !== 'unreadable') return bytes.subarray(0, all)
  const end = Math.min(length, (await file.size()) - position)
  for (let at = 0; at < end; ) {
    const next = Math.min(end, at + SECTOR - ((position + at) % SECTOR))
    const piece = bytes.subarray(at, next)
    if ((await readInto(piece, position + at)) === 'unreadable') piece.fill(0)
    at = next
  }
  return bytes.subarray(0, Math.max(0, end))
}

/** Ends a pack that has no table there. What is behind is cut off only when the mark is in its place, so that no chunk's bytes are ever the last. */
export async function endAt(file: DiskFile, end: number): Promise<void> {
  await file.write([OPEN], end)
  await file.truncate(end + OPEN.byteLength)
}

/** Gives a pack that ends there its table. Never rejects: without one it is as good, and takes longer to open. */
export async function seal(file: DiskFile, entries: readonly Entry[], end: number): Promise<void> {
  const table = encodeTable(entries)
  await file
    .write([table], end)
    .then(() => file.truncate(end + table.byteLength)) // it is looked for at the very end
    .then(() => file.sync())
    .catch(() => undefined)
}

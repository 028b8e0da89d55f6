import { execFileSync } from 'node:child_process'
import {
  type BigIntStats,
  chmodSync,
  closeSync,
  constants,
  fchmodSync,
  fchownSync,
  ftruncateSync,
  lchownSync,
  linkSync,
  lstatSync,
  mkdirSync,
  openSync,
  readdirSync,
  readlinkSync,
  rmdirSync,
  statfsSync,
  symlinkSync,
  unlinkSync,
  writeSync,
} from 'node:fs'
import type { Destination } from './messages.ts'
import { clone, makeFifo, punchHole, type Range, setModificationTime, writeXattrs } from './system-calls.ts'
import {
  type Attributes,
  beneath,
  entryOf,
  errorCode,
  openDirectory,
  openFile,
  pathOf,
  piecesOf,
  readAt,
  type Sink,
  type SourceFile,
  statOf,
  using,
} from './tree.ts'

/** Two of these fit in the processor's cache, which makes comparing five times as fast as with 1 MiB. */
export const PIECE_BYTES = 128 * 1024
const COMPARED_BYTES = 32 * 1024
const ROOM_CHECK_BYTES = 4 * 1024 * 1024
/** What a new entry is taken to cost. */
const ENTRY_BYTES = 4096
export const SET_ID = 0o6000
const IS_ROOT = process.geteuid!() === 0

interface OpenDirectory {
  readonly descriptor: number
  /** The names, in latin1, that the pass has not mentioned. */
  readonly others: Set<string>
}

const infoOf = (entry: Buffer): BigIntStats | undefined => lstatSync(entry, { bigint: true, throwIfNoEntry: false })

const [theirs, ours] = [Buffer.alloc(PIECE_BYTES), Buffer.alloc(PIECE_BYTES)]

/**
 * Makes the entries of a directory equal to those of a tree. It changes only what differs, so that restic need not read
 * the rest again.
 */
export class Mirror implements Sink {
  private readonly top: number
  private readonly open: OpenDirectory[] = []
  private uncheckedBytes = ROOM_CHECK_BYTES

  constructor(
    private readonly destination: Destination,
    private readonly onProgress: (bytes: number) => void,
  ) {
    this.top = openDirectory(destination.path)
  }

  enter(name: Buffer): void {
    const [entry, info] = this.claim(name)
    if (info?.isDirectory() !== true) this.replace(entry, () => mkdirSync(entry, 0o700))
    const descriptor = openWritable(entry)
    this.open.push({ descriptor, others: new Set(readdirSync(pathOf(descriptor), 'latin1')) })
  }

  leave(attributes?: Attributes): void {
    const { descriptor, others } = this.open.pop()!
    for (const name of others) remove(entryOf(descriptor, Buffer.from(name, 'latin1')))
    using(descriptor, () => attributes && this.setAttributes(descriptor, attributes))
  }

  keep(name: Buffer): void {
    if (this.open.at(-1)?.others.delete(name.toString('latin1')) === false)
      throw new Error('it has disappeared from the copy')
  }

  file(name: Buffer, source: SourceFile): void {
    const { size, attributes } = source
    const file = this.openFile(name, size)
    if (size === 0 || !clone(source.descriptor, file))
      for (const piece of piecesOf(source, PIECE_BYTES)) {
        if (piece.isHole) this.clear(file, piece)
        else this.write(file, piece.offset, readAt(source.descriptor, theirs, piece))
      }
    this.closeFile(file, size, attributes)
  }

  /** Opens the file that is to get this name, with its old content if it can be changed in place. */
  openFile(name: Buffer, size: number): number {
    const [entry, info] = this.claim(name)
    // Another name of the file may have to keep the old content.
    if (info?.isFile() !== true || info.nlink > 1n || (!IS_ROOT && (info.mode & 0o600n) !== 0o600n))
      return this.replace(entry, () => openSync(entry, 'wx+', 0o600))
    const file = openFile(entry, constants.O_RDWR)
    if (info.size > size) ftruncateSync(file, size)
    return file
  }

  write(file: number, offset: number, bytes: Uint8Array): void {
    const present = readAt(file, ours, { offset, length: bytes.length })
    const differs = (at: number): boolean =>
      Buffer.compare(bytes.subarray(at, at + COMPARED_BYTES), present.subarray(at, at + COMPARED_BYTES)) !== 0
    for (let end = 0; end < bytes.length; end += COMPARED_BYTES) {
      let start = end
      while (end < bytes.length && differs(end)) end += COMPARED_BYTES
      const last = Math.min(end, bytes.length)
      this.checkRoom(last - start, file)
      while (start < last) start += writeSync(file, bytes, start, last - start, offset + start)
    }
    this.onProgress(bytes.length)
  }

  /** Makes a part of a file a hole. */
  clear(file: number, { offset, length }: Range): void {
    const end = Math.min(offset + length, Number(statOf(file).size))
    if (end <= offset || punchHole(file, { offset, length: end - offset })) return
    for (let at = offset; at < end; at += PIECE_BYTES)
      this.write(file, at, Buffer.alloc(Math.min(PIECE_BYTES, end - at)))
  }

  closeFile(file: number, size: number, attributes: Attributes): void {
    if (Number(statOf(file).size) !== size) ftruncateSync(file, size)
    this.setAttributes(file, attributes)
    closeSync(file)
  }

  symlink(name: Buffer, target: Buffer, attributes: Attributes): void {
    const [entry, info] = this.claim(name)
    if (info?.isSymbolicLink() !== true || !readlinkSync(entry, 'buffer').equals(target))
      this.replace(entry, () => symlinkSync(target, entry))
    setOwnerAndTime(entry, attributes)
  }

  fifo(name: Buffer, attributes: Attributes): void {
    const [entry, info] = this.claim(name)
    if (info?.isFIFO() !== true) this.replace(entry, () => makeFifo(entry))
    const flags = constants.O_RDONLY | constants.O_NONBLOCK | constants.O_NOFOLLOW
    using(openSync(entry, flags), fifo => this.setAttributes(fifo, attributes))
  }

  hardLink(name: Buffer, path: Buffer): void {
    const [entry, info] = this.claim(name)
    beneath(this.top, path, first => {
      if (info?.ino !== lstatSync(first, { bigint: true }).ino) this.replace(entry, () => linkSync(first, entry))
    })
  }

  private claim(name: Buffer): [entry: Buffer, info: BigIntStats | undefined] {
    const directory = this.open.at(-1)
    directory?.others.delete(name.toString('latin1'))
    const entry = entryOf(directory?.descriptor ?? this.top, name)
    return [entry, infoOf(entry)]
  }

  private replace<T>(entry: Buffer, create: () => T): T {
    remove(entry)
    this.checkRoom(ENTRY_BYTES, this.open.at(-1)?.descriptor ?? this.top)
    return create()
  }

  /** Stops before the disk is full, since that would fail the app. */
  private checkRoom(bytes: number, descriptor: number): void {
    this.uncheckedBytes += bytes
    if (this.uncheckedBytes < ROOM_CHECK_BYTES || bytes === 0) return
    this.uncheckedBytes = 0
    const { bavail, bsize } = statfsSync(pathOf(descriptor))
    if (bavail * bsize - bytes < this.destination.reserveBytes)
      throw Object.assign(new Error('the disk is down to its reserve'), { code: 'ENOSPC' })
  }

  private setAttributes(descriptor: number, { mode, uid, gid, mtimeNs, xattrs }: Attributes): void {
    const [info, self] = [statOf(descriptor), Buffer.from(pathOf(descriptor))]
    if (IS_ROOT && (Number(info.uid) !== uid || Number(info.gid) !== gid)) fchownSync(descriptor, uid, gid)
    writeXattrs(descriptor, xattrs)
    if ((Number(statOf(descriptor).mode) & 0o7777) !== mode) this.setMode(descriptor, mode)
    if (info.mtimeNs !== mtimeNs) setModificationTime(self, mtimeNs, 'follow')
  }

  private setMode(descriptor: number, mode: number): void {
    const [program, ...args] = (mode & SET_ID) === 0 ? [] : this.destination.unconfined
    if (program === undefined) return fchmodSync(descriptor, mode)
    const command = ['chmod', mode.toString(8).padStart(5, '0'), `/proc/${process.pid}/fd/${descriptor}`]
    execFileSync(program, [...args, ...command], { stdio: 'ignore' })
  }
}

/** For a symbolic link. */
export function setOwnerAndTime(entry: Buffer, { uid, gid, mtimeNs }: Attributes): void {
  const info = infoOf(entry)!
  if (IS_ROOT && (Number(info.uid) !== uid || Number(info.gid) !== gid)) lchownSync(entry, uid, gid)
  if (info.mtimeNs !== mtimeNs) setModificationTime(entry, mtimeNs)
}

/** Only root can change a directory whatever its mode. Other daemons run their apps as themselves. */
function openWritable(entry: Buffer): number {
  const mode = Number(infoOf(entry)!.mode) & 0o7777
  if (!IS_ROOT && (mode & 0o700) !== 0o700) chmodSync(entry, (mode & 0o777) | 0o700)
  return openDirectory(entry)
}

/** Deletes an entry with all that is below it. A mount point stays behind, empty. */
function remove(entry: Buffer): void {
  const info = infoOf(entry)
  if (info?.isDirectory() !== true) return info && unlinkSync(entry)
  using(openWritable(entry), directory => {
    for (const name of readdirSync(pathOf(directory), 'buffer')) remove(entryOf(directory, name))
  })
  try {
    rmdirSync(entry)
  } catch (error) {
    if (!['EBUSY', 'ENOTEMPTY'].includes(errorCode(error))) throw error
  }
}

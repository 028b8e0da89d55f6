// A log file and its index, PATH.index, which says when each part of the file was written.
//
// The index is a header and then one entry for each time that the file was seen to have grown: its length, and its
// modification time. The header places the file in the log as a whole, so that a position stays valid across rotation.
import { createHash } from 'node:crypto'
import { constants } from 'node:fs'
import { type FileHandle, open, rename, rm } from 'node:fs/promises'

const HEADER_BYTES = 32
const ENTRY_BYTES = 12
/** The first bytes of a file identify it: they change when a program truncates it and writes more than there was. */
const HEAD_BYTES = 256
/** A run of zeros that is this long is a hole. */
const HOLE_BYTES = 1024 * 1024
const PROBE_BYTES = 4096
export const NEWLINE = 0x0a

interface Header {
  /** The position of the first byte in the log as a whole. */
  readonly base: number
  /** The offset of the first byte in the file. A program that does not append leaves a hole after each rotation. */
  readonly start: number
  /** Its first line began in the segment before. */
  readonly midLine: boolean
  readonly headLength: number
  readonly headHash: Buffer
}

/** The bytes before position `end` were written by the time `at`. */
export interface Stamp {
  readonly end: number
  readonly at: number
}

/** Open files, so that a rotation does not change what is read. */
export interface SegmentFiles {
  readonly path: string
  readonly file: FileHandle
  readonly index: FileHandle | undefined
}

export interface LogSegment extends Header, SegmentFiles {
  /** The position after its last byte. */
  readonly end: number
  /** When it was last written to. */
  readonly at: number
  /** The entries of the index that describe it. The bytes after `stampedEnd` have none yet. */
  readonly stampCount: number
  readonly stampedEnd: number
  /** Whether the index is up to date. */
  readonly isSaved: boolean
}

export const indexOf = (path: string): string => `${path}.index`
const hashOf = (bytes: Buffer): Buffer => createHash('sha256').update(bytes).digest().subarray(0, 16)

async function readAt(file: FileHandle, offset: number, length: number): Promise<Buffer> {
  const { buffer, bytesRead } = await file.read(Buffer.allocUnsafe(length), 0, length, offset)
  return buffer.subarray(0, bytesRead)
}

/** Undefined if the file does not exist. */
export const openIfThere = (path: string): Promise<FileHandle | undefined> =>
  open(path, 'r').catch((error: NodeJS.ErrnoException) => {
    if (error.code === 'ENOENT') return undefined
    throw error
  })

/** The bytes of a segment between two positions. Fewer if the file has just been truncated. */
export const readSegment = ({ file, base, start }: LogSegment, from: number, to: number): Promise<Buffer> =>
  readAt(file, start + from - base, to - from)

/** Compares a log file with its index. `previous` is the rotated file before it. */
export async function scanSegment(files: SegmentFiles, previous?: LogSegment): Promise<LogSegment> {
  const { file } = files
  // The index first, since the file is never behind it.
  const stored = await readIndex(files).catch(() => undefined)
  const { size, mtimeMs } = await file.stat()
  let known = stored ?? emptySegment(files, previous?.end ?? 0, await endsMidLine(previous))
  // The gap of one position tells readers that what follows does not continue what came before.
  if (!(await isIntact(known, file, size))) known = emptySegment(files, known.end + 1, false)
  const dataStart = await endOfHole(file, known.start + known.end - known.base, size)
  if (dataStart !== undefined) known = { ...emptySegment(files, known.end + 1, false), start: dataStart }

  const end = known.base + size - known.start
  if (end <= known.end) return known
  const head = await readAt(file, known.start, Math.min(HEAD_BYTES, end - known.base))
  const at = Math.max(0, Math.floor(mtimeMs))
  return { ...known, end, at, headLength: head.length, headHash: hashOf(head), isSaved: false }
}

function emptySegment(files: SegmentFiles, base: number, midLine: boolean): LogSegment {
  const header = { base, start: 0, midLine, headLength: 0, headHash: hashOf(Buffer.alloc(0)) }
  return { ...files, ...header, end: base, at: 0, stampCount: 0, stampedEnd: base, isSaved: false }
}

export async function endsMidLine(segment: LogSegment | undefined): Promise<boolean> {
  if (segment === undefined) return false
  if (segment.end === segment.base) return segment.midLine
  return (await readSegment(segment, segment.end - 1, segment.end))[0] !== NEWLINE
}

async function isIntact(known: LogSegment, file: FileHandle, size: number): Promise<boolean> {
  if (size < known.start + known.end - known.base) return false
  return hashOf(await readAt(file, known.start, known.headLength)).equals(known.headHash)
}

/** Where the data resumes, if the file has grown from `from` by a hole. */
async function endOfHole(file: FileHandle, from: number, size: number): Promise<number | undefined> {
  const firstData = async (offset: number): Promise<number> =>
    (await readAt(file, offset, PROBE_BYTES)).findIndex(byte => byte !== 0)
  let [low, high] = [from + HOLE_BYTES, size]
  if (low >= high || (await firstData(low)) >= 0) return undefined
  while (high - low > 1) {
    const middle = Math.floor((low + high) / 2)
    if ((await firstData(middle)) < 0) low = middle
    else high = middle
  }
  return high + Math.max(0, await firstData(high))
}

const stampAt = (entries: Buffer, offset: number, base: number): Stamp => ({
  end: base + entries.readUIntBE(offset, 6),
  at: entries.readUIntBE(offset + 6, 6),
})

async function readIndex(files: SegmentFiles): Promise<LogSegment | undefined> {
  const { index } = files
  const header = index && (await readAt(index, 0, HEADER_BYTES))
  if (index === undefined || header?.length !== HEADER_BYTES) return undefined
  const base = header.readUIntBE(0, 6)
  const stampCount = Math.floor(((await index.stat()).size - HEADER_BYTES) / ENTRY_BYTES)
  const last =
    stampCount === 0
      ? { end: base, at: 0 }
      : stampAt(await readAt(index, HEADER_BYTES + (stampCount - 1) * ENTRY_BYTES, ENTRY_BYTES), 0, base)
  const [start, headLength] = [header.readUIntBE(6, 6), header.readUInt16BE(12)]
  const stored = { base, start, headLength, midLine: header[14] === 1, headHash: header.subarray(16) }
  return { ...files, ...stored, ...last, stampCount, stampedEnd: last.end, isSaved: true }
}

function encodeHeader({ base, start, headLength, midLine, headHash }: Header): Buffer {
  const header = Buffer.alloc(HEADER_BYTES)
  header.writeUIntBE(base, 0, 6)
  header.writeUIntBE(start, 6, 6)
  header.writeUInt16BE(headLength, 12)
  header[14] = midLine ? 1 : 0
  headHash.copy(header, 16)
  return header
}

/**
 * Writes the index's header, and an entry for the bytes that have none. Returns the number of entries. Never rejects:
 * without its index a log is still readable, and its newest lines share one time.
 */
export async function saveIndex(segment: LogSegment): Promise<number> {
  const { path, base, end, at, stampCount, stampedEnd } = segment
  if (segment.isSaved) return stampCount
  const entry = Buffer.alloc(end > stampedEnd ? ENTRY_BYTES : 0)
  const flags = constants.O_WRONLY | constants.O_CREAT | (stampCount === 0 ? constants.O_TRUNC : 0)
  const index = await open(indexOf(path), flags, 0o600).catch(() => undefined)
  try {
    await index?.write(encodeHeader(segment), 0, HEADER_BYTES, 0)
    if (entry.length === 0) return stampCount
    entry.writeUIntBE(end - base, 0, 6)
    entry.writeUIntBE(at, 6, 6)
    await index?.write(entry, 0, ENTRY_BYTES, HEADER_BYTES + stampCount * ENTRY_BYTES)
    return stampCount + 1
  } catch {
    return stampCount
  } finally {
    await index?.close()
  }
}

/** Gives the index of one log file to another, or leaves that without one. */
export const moveIndex = (from: string, to: string): Promise<void> =>
  rename(indexOf(from), indexOf(to)).catch(() => rm(indexOf(to), { force: true }))

/** Reads a segment's stamps, and returns a search for the first that passes a test which all later ones pass too. */
export async function loadStamps(segment: LogSegment): Promise<(test: (stamp: Stamp) => boolean) => StampRange> {
  const { index, stampCount } = segment
  const entries = index === undefined ? Buffer.alloc(0) : await readAt(index, HEADER_BYTES, stampCount * ENTRY_BYTES)
  const count = Math.floor(entries.length / ENTRY_BYTES)
  const get = (at: number): Stamp => (at < count ? stampAt(entries, at * ENTRY_BYTES, segment.base) : segment)
  return test => {
    let [low, high] = [0, count]
    while (low < high) {
      const middle = (low + high) >>> 1
      if (test(get(middle))) high = middle
      else low = middle + 1
    }
    return { from: low === 0 ? segment.base : get(low - 1).end, at: get(low).at }
  }
}

/** The bytes from position `from` on, up to the next stamp, were written by the time `at`. */
export interface StampRange {
  readonly from: number
  readonly at: number
}

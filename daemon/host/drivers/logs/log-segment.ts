// A log file and its index, PATH.index, which says when each part of the file was written.
//
// The index is a header followed by entries. Whenever the file is seen to have grown, an entry records its length and
// modification time. The header holds the file's offset in the whole log, so that positions stay valid across rotation.
import { createHash } from 'node:crypto'
import { constants } from 'node:fs'
import { type FileHandle, open, rename, rm } from 'node:fs/promises'

const HEADER_BYTES = 32
const ENTRY_BYTES = 12
/** How many leading bytes are hashed to identify a file. The hash reveals a truncation even if the file has regrown. */
const HEAD_BYTES = 256
/** The minimum run of zero bytes that counts as a hole in a sparse file. */
const HOLE_BYTES = 1024 * 1024
const PROBE_BYTES = 4096
export const NEWLINE = 0x0a

interface Header {
  /** The position of the first byte in the log as a whole. */
  readonly base: number
  /**
   * The file offset at which the data starts. It is nonzero if the program writes without O_APPEND, which leaves a
   * sparse hole at the start of the file after each rotation.
   */
  readonly start: number
  /** Whether the segment's first line began in the previous segment. */
  readonly midLine: boolean
  readonly headLength: number
  readonly headHash: Buffer
}

/** An index entry: all bytes before position `end` were written by the time `at`. */
export interface Stamp {
  readonly end: number
  readonly at: number
}

/** A segment's files, held open so that a concurrent rotation does not affect the reader. */
export interface SegmentFiles {
  readonly path: string
  readonly file: FileHandle
  readonly index: FileHandle | undefined
}

export interface LogSegment extends Header, SegmentFiles {
  /** The log position just after the segment's last byte. */
  readonly end: number
  /** The time of the last write to the segment. */
  readonly at: number
  /** The number of index entries for this segment. The bytes after `stampedEnd` are not indexed yet. */
  readonly stampCount: number
  readonly stampedEnd: number
  /** Whether the index is up to date. */
  readonly isSaved: boolean
}

export const indexPathOf = (path: string): string => `${path}.index`
const hashOf = (bytes: Buffer): Buffer => createHash('sha256').update(bytes).digest().subarray(0, 16)

async function readAt(file: FileHandle, offset: number, length: number): Promise<Buffer> {
  const { buffer, bytesRead } = await file.read(Buffer.allocUnsafe(length), 0, length, offset)
  return buffer.subarray(0, bytesRead)
}

/** Opens a file for reading. Returns undefined if it does not exist. */
export const openIfThere = (path: string): Promise<FileHandle | undefined> =>
  open(path, 'r').catch((error: NodeJS.ErrnoException) => {
    if (error.code === 'ENOENT') return undefined
    throw error
  })

/** Reads a segment between two positions. Returns fewer bytes if the file has just been truncated. */
export const readSegment = ({ file, base, start }: LogSegment, from: number, to: number): Promise<Buffer> =>
  readAt(file, start + from - base, to - from)

/** Builds a segment by reconciling a log file with its index. `previous` is the preceding, rotated segment. */
export async function scanSegment(files: SegmentFiles, previous?: LogSegment): Promise<LogSegment> {
  const { file } = files
  // Read the index before the file's size, so that a concurrent write cannot make the file look truncated.
  const stored = await readIndex(files).catch(() => undefined)
  const { size, mtimeMs } = await file.stat()
  let known = stored ?? emptySegment(files, previous?.end ?? 0, await endsMidLine(previous))
  // After a truncation, skip one position. The gap tells readers that the new data does not continue the old.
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

/** Returns the offset at which data resumes after a sparse hole at `from`, or undefined if there is no hole. */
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
 * Writes the index header and an entry for any unindexed bytes. Returns the number of entries. Never rejects: a log
 * without an index is still readable, although its newest lines then share one timestamp.
 */
export async function saveIndex(segment: LogSegment): Promise<number> {
  const { path, base, end, at, stampCount, stampedEnd } = segment
  if (segment.isSaved) return stampCount
  const entry = Buffer.alloc(end > stampedEnd ? ENTRY_BYTES : 0)
  const flags = constants.O_WRONLY | constants.O_CREAT | (stampCount === 0 ? constants.O_TRUNC : 0)
  const index = await open(indexPathOf(path), flags, 0o600).catch(() => undefined)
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

/** Moves the index of log file `from` to log file `to`. If the move fails, deletes the stale index of `to`. */
export const moveIndex = (from: string, to: string): Promise<void> =>
  rename(indexPathOf(from), indexPathOf(to)).catch(() => rm(indexPathOf(to), { force: true }))

/**
 * Loads a segment's index, and returns a function that finds the first entry that passes `test`. The search is binary,
 * so once an entry passes `test`, all later entries must pass too.
 */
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

/** The bytes from position `from` up to the next index entry were written no later than `at`. */
export interface StampRange {
  readonly from: number
  readonly at: number
}

// A log file and its index, PATH.index, which says when each part of the file was written.
//
// The index is a header and then one entry for each time that the file was seen to have grown: its length, and its
// modification time. The header places the file in the log as a whole, so that a position stays valid across rotation.
import { createHash } from 'node:crypto'
import { constants } from 'node:fs'
import { type FileHandle, open, readFile, rename } from 'node:fs/promises'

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

export interface LogSegment extends Header {
  readonly path: string
  /** The position after its last byte. */
  readonly end: number
  /** When it was last written to. */
  readonly at: number
  readonly stampCount: number
}

const indexOf = (path: string): string => `${path}.index`
const hashOf = (bytes: Buffer): Buffer => createHash('sha256').update(bytes).digest().subarray(0, 16)

async function readAt(file: FileHandle, offset: number, length: number): Promise<Buffer> {
  const { buffer, bytesRead } = await file.read(Buffer.allocUnsafe(length), 0, length, offset)
  return buffer.subarray(0, bytesRead)
}

async function withFile<T>(path: string, flags: number, use: (file: FileHandle) => Promise<T>): Promise<T> {
  const file = await open(path, flags, 0o600)
  try {
    return await use(file)
  } finally {
    await file.close()
  }
}

/** The bytes of a segment between two positions. Fewer if the file has just been truncated. */
export const readSegment = ({ path, base, start }: LogSegment, from: number, to: number): Promise<Buffer> =>
  withFile(path, constants.O_RDONLY, file => readAt(file, start + from - base, to - from))

/** Updates a log file's index. Undefined if the file does not exist. */
export async function scanSegment(path: string, previous?: LogSegment): Promise<LogSegment | undefined> {
  try {
    return await withFile(path, constants.O_RDONLY, file => scan(path, file, previous))
  } catch (error) {
    if (['ENOENT', 'EISDIR'].includes((error as NodeJS.ErrnoException).code ?? '')) return undefined
    throw error
  }
}

async function scan(path: string, file: FileHandle, previous: LogSegment | undefined): Promise<LogSegment> {
  const stored = await readIndex(path)
  const { size, mtimeMs } = await file.stat()
  let known = stored ?? emptySegment(path, previous?.end ?? 0, await endsMidLine(previous))
  // The gap of one position tells readers that what follows does not continue what came before.
  if (!(await isIntact(known, file, size))) known = emptySegment(path, known.end + 1, false)
  const dataStart = await endOfHole(file, known.start + known.end - known.base, size)
  if (dataStart !== undefined) known = { ...emptySegment(path, known.end + 1, false), start: dataStart }

  let segment = known
  const end = known.base + size - known.start
  if (end > known.end) {
    const head = await readAt(file, known.start, Math.min(HEAD_BYTES, end - known.base))
    const stamp = { end, at: Math.max(0, Math.floor(mtimeMs)), stampCount: known.stampCount + 1 }
    segment = { ...known, ...stamp, headLength: head.length, headHash: hashOf(head) }
  }
  // On a full disk the log must still be readable. Its newest lines then share one time.
  if (segment !== stored) await writeIndex(segment).catch(() => undefined)
  return segment
}

function emptySegment(path: string, base: number, midLine: boolean): LogSegment {
  const headHash = hashOf(Buffer.alloc(0))
  return { path, base, start: 0, midLine, headLength: 0, headHash, end: base, at: 0, stampCount: 0 }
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

function readIndex(path: string): Promise<LogSegment | undefined> {
  return withFile(indexOf(path), constants.O_RDONLY, async index => {
    const header = await readAt(index, 0, HEADER_BYTES)
    if (header.length < HEADER_BYTES) return undefined
    const base = header.readUIntBE(0, 6)
    const stampCount = Math.floor(((await index.stat()).size - HEADER_BYTES) / ENTRY_BYTES)
    const last =
      stampCount === 0
        ? { end: base, at: 0 }
        : stampAt(await readAt(index, HEADER_BYTES + (stampCount - 1) * ENTRY_BYTES, ENTRY_BYTES), 0, base)
    const [start, headLength] = [header.readUIntBE(6, 6), header.readUInt16BE(12)]
    return {
      path,
      base,
      start,
      headLength,
      midLine: header[14] === 1,
      headHash: header.subarray(16),
      stampCount,
      ...last,
    }
  }).catch(() => undefined)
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

/** Writes the index file's header and its newest entry: the segment's end position and the time. */
function writeIndex(segment: LogSegment): Promise<void> {
  const { path, base, end, at, stampCount } = segment
  const flags = constants.O_WRONLY | constants.O_CREAT | (stampCount <= 1 ? constants.O_TRUNC : 0)
  return withFile(indexOf(path), flags, async index => {
    await index.write(encodeHeader(segment), 0, HEADER_BYTES, 0)
    if (stampCount === 0) return
    const entry = Buffer.alloc(ENTRY_BYTES)
    entry.writeUIntBE(end - base, 0, 6)
    entry.writeUIntBE(at, 6, 6)
    await index.write(entry, 0, ENTRY_BYTES, HEADER_BYTES + (stampCount - 1) * ENTRY_BYTES)
  })
}

/** Hands the index over to `copy`, a file that holds the segment's bytes from its first offset on. */
export async function moveIndex(segment: LogSegment, copy: string): Promise<void> {
  await rename(indexOf(segment.path), indexOf(copy))
  await withFile(indexOf(copy), constants.O_WRONLY, index =>
    index.write(encodeHeader({ ...segment, start: 0 }), 0, HEADER_BYTES, 0),
  )
}

/** Reads a segment's stamps, and returns a search for the first that passes a test which all later ones pass too. */
export async function loadStamps(segment: LogSegment): Promise<(test: (stamp: Stamp) => boolean) => StampRange> {
  const entries = (await readFile(indexOf(segment.path)).catch(() => Buffer.alloc(0))).subarray(HEADER_BYTES)
  const count = Math.min(segment.stampCount, Math.floor(entries.length / ENTRY_BYTES))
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

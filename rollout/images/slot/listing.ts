// A listing records the entries of an image, and the stamp that each file had when it was known to match its entry.
// Every record is a claim about an inode and some chunks, not about a path. So a listing that is outdated, or belongs
// to another slot, proves less but nothing false, and one that is lost or damaged only costs time.
import { hash } from 'node:crypto'
import { mkdirSync, readFileSync, rmSync, type Stats, writeFileSync } from 'node:fs'
import { dirname } from 'node:path'
import { hasExactCtime } from '../../../protocol/tree/index.ts'
import { ChunkMap, lastAtMost } from './chunk-map.ts'
import { type Entry, type FileEntry, type ImageLayout, type Member, membersOf } from './entries.ts'
import type { ContentReader } from './reader.ts'

const FORMAT = 1
const CHECKSUM_BYTES = 64
const LINES_PER_PIECE = 1024
const LINE_FEED = 0x0a
/** Well above one tick of the kernel's clock, within which two writes can get the same timestamps. */
const TICK_MS = 100

/** Content is read again after this time, since a failing disk changes it without changing a stamp. */
export const REREAD_AFTER_MS = 24 * 3_600_000

/** Identifies an inode and its last change. Only the kernel sets a ctime, and a hard link or a restore changes it. */
export type Stamp = string

export interface ListedMember extends Member {
  /** A file with this stamp has the entry's content. */
  readonly stamp?: Stamp | undefined
}

/** Returns undefined if a later write might leave the stamp as it is. Call it before reading the file. */
export function stampOf({ ino, mtimeMs, ctimeMs }: Stats): Stamp | undefined {
  // A ctime in whole seconds comes from a file system with a coarse clock.
  if (Math.abs(Date.now() - mtimeMs) < TICK_MS || ctimeMs % 1000 === 0) return undefined
  return `${ino} ${mtimeMs} ${ctimeMs}`
}

export const hasStamp = (info: Stats, stamp: Stamp | undefined): boolean =>
  stamp !== undefined && stamp === stampOf(info)

/** The mtime for a new file, in seconds. It is never the present, so that even a write in the same tick changes it. */
export const mtimeOf = ({ mtimeSeconds }: FileEntry): number =>
  mtimeSeconds > 0 ? mtimeSeconds : (Date.now() - 2 * TICK_MS) / 1000

interface Head {
  readonly format: number
  /** The wall-clock time since which the content of every stamped file has been written or compared. */
  readonly readAt: number
  readonly isTar: boolean
  readonly indexBytes: number
}

/** A member as a line of JSON. A file's offset counts from `start`. */
type Line = [start: number, length: number, path: string, ...Details]
type Details =
  | [type: 'd', mode: number]
  | [type: 'l', target: string]
  | [type: 'f', mode: number, mtimeSeconds: number, offset: number, size: number, stamp: Stamp | null]

/** A stored listing, seen from an image that may share chunks with the listed one. */
export class Listing {
  readonly #chunks: ChunkMap
  readonly #starts: number[] = []
  /** Where each line begins, and then where the last one ends. Lines are parsed on demand, to save memory. */
  readonly #lines: number[]

  private constructor(
    readonly bytes: Buffer,
    readonly readAt: number,
    index: Buffer,
    image: ImageLayout,
  ) {
    this.#chunks = new ChunkMap(image.index, index)
    this.#lines = [index.byteOffset - bytes.byteOffset + index.byteLength]
    for (let at = this.#lines[0]!; at < bytes.byteLength; this.#lines.push(at)) {
      this.#starts.push(Number.parseInt(bytes.toString('latin1', at + 1, at + 18), 10))
      at = bytes.indexOf(LINE_FEED, at) + 1
    }
  }

  /** Returns undefined if the file is missing, damaged or of another format, or its content was read too long ago. */
  static load(file: string | undefined, image: ImageLayout, maxAgeMs: number): Listing | undefined {
    if (file === undefined) return undefined
    try {
      const bytes = readFileSync(file)
      if (bytes.toString('latin1', 0, CHECKSUM_BYTES) !== hash('sha256', bytes.subarray(CHECKSUM_BYTES)))
        return undefined
      const headEnd = bytes.indexOf(LINE_FEED) + 1
      const { format, readAt, isTar, indexBytes }: Head = JSON.parse(bytes.toString('utf8', CHECKSUM_BYTES, headEnd))
      const ageMs = Date.now() - readAt
      if (format !== FORMAT || isTar !== (image.entries === 'tar') || ageMs < 0 || ageMs >= maxAgeMs) return undefined
      return new Listing(bytes, readAt, bytes.subarray(headEnd, headEnd + indexBytes), image)
    } catch {
      return undefined
    }
  }

  /** Returns the member that starts at this offset of the image, if the listed image has all the same chunks for it. */
  at(start: number): ListedMember | undefined {
    const listedStart = this.#chunks.otherOffset(start)
    const position = listedStart === undefined ? -1 : lastAtMost(this.#starts, listedStart)
    if (position < 0 || this.#starts[position] !== listedStart) return undefined
    const line: Line = JSON.parse(this.bytes.toString('utf8', this.#lines[position], this.#lines[position + 1]))
    const end = start + line[1]
    if (!this.#chunks.isShared(start, end)) return undefined
    const path = line[2]
    if (line[3] === 'd') return { start, end, entry: { type: 'directory', path, mode: line[4] } }
    if (line[3] === 'l') return { start, end, entry: { type: 'symlink', path, target: line[4] } }
    const [, , , , mode, mtimeSeconds, offset, size, stamp] = line
    const entry: Entry = { type: 'file', path, mode, mtimeSeconds, offset: start + offset, size }
    return { start, end, entry, stamp: stamp ?? undefined }
  }
}

/** Lists an image's members in order, and reads only the tar headers that `listing` does not have. */
export async function* listedMembersOf(
  reader: ContentReader,
  { entries }: ImageLayout,
  listing: Listing | undefined,
): AsyncGenerator<ListedMember> {
  if (entries === 'tar') return yield* membersOf(reader, start => listing?.at(start))
  for (const entry of entries) {
    if (entry.type !== 'file' || entry.inline !== undefined) {
      yield { start: 0, end: 0, entry }
      continue
    }
    const [start, end] = [entry.offset, entry.offset + entry.size]
    const listed = listing?.at(start)
    yield {
      start,
      end,
      entry,
      stamp: listed?.end === end && listed.entry.path === entry.path ? listed.stamp : undefined,
    }
  }
}

/** Makes the listing of a directory. */
export class ListingWriter {
  readonly #pieces: Uint8Array[]
  readonly #keepsStamps: boolean
  #lines: string[] = []

  /** `basis` is the listing whose stamps are trusted in making this one. */
  constructor(directory: string, { entries, index }: ImageLayout, basis: Listing | undefined) {
    const readAt = basis?.readAt ?? Date.now()
    const head: Head = { format: FORMAT, readAt, isTar: entries === 'tar', indexBytes: index.byteLength }
    this.#pieces = [Buffer.alloc(CHECKSUM_BYTES), Buffer.from(`${JSON.stringify(head)}\n`), index]
    this.#keepsStamps = hasExactCtime(directory)
  }

  add({ start, end, entry }: Member, stamp?: Stamp): void {
    if (start === end) return
    const details: Details =
      entry.type === 'directory'
        ? ['d', entry.mode]
        : entry.type === 'symlink'
          ? ['l', entry.target]
          : [
              'f',
              entry.mode,
              entry.mtimeSeconds,
              entry.offset - start,
              entry.size,
              (this.#keepsStamps && stamp) || null,
            ]
    const line: Line = [start, end - start, entry.path, ...details]
    if (this.#lines.push(`${JSON.stringify(line)}\n`) === LINES_PER_PIECE) this.#flush()
  }

  finish(): Buffer {
    this.#flush()
    const bytes = Buffer.concat(this.#pieces)
    bytes.write(hash('sha256', bytes.subarray(CHECKSUM_BYTES)), 'latin1')
    return bytes
  }

  #flush(): void {
    this.#pieces.push(Buffer.from(this.#lines.join('')))
    this.#lines = []
  }
}

/** Stores a listing if it can. The write need not be atomic or durable, because `load` checks the checksum. */
export function saveListing(file: string, bytes: Uint8Array): void {
  try {
    mkdirSync(dirname(file), { recursive: true, mode: 0o700 })
    writeFileSync(file, bytes, { mode: 0o600 })
  } catch {
    deleteListing(file)
  }
}

export function deleteListing(file: string): void {
  try {
    rmSync(file, { force: true })
  } catch {
    // A listing that stays behind does no harm.
  }
}

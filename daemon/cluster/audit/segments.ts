import { type FileHandle, mkdir, open, readdir, readFile, rm, stat } from 'node:fs/promises'
import { join } from 'node:path'
import {
  type AuditTail,
  auditGenesis,
  type Digest,
  type Millis,
  type NodeId,
  readLine,
} from '../../../protocol/index.ts'
import { diskError, syncDirectory } from '../../base/state/index.ts'

/** A new segment is started once the current one reaches this many bytes. */
export const SEGMENT_BYTES = 1024 * 1024

/** Damage found at the end of the log on opening it. */
export interface TailDamage {
  /**
   * The bytes after the last newline: a partial entry that was being written when the daemon died. The entry was never
   * acknowledged, so it is removed from the file.
   */
  readonly torn: Uint8Array | undefined
  /** The seq of the last entry, if it is a complete line but unreadable. It is left in place. */
  readonly damaged: number | undefined
}

/**
 * A read position in the log. `entry` is a sequence number. If that entry is the first in a segment, `line` is the
 * number of lines to skip in the segment. Otherwise, reading starts at that entry. Counting lines instead of entries
 * ensures that damaged lines are neither skipped nor repeated.
 */
export interface AuditPosition {
  readonly entry: number
  readonly line: number
}

/**
 * Stores an audit log as append-only files, `audit/SEQ.log`, where SEQ is the number of the file's first entry. Entries
 * are parsed only as far as needed to continue the hash chain.
 */
export interface AuditSegments {
  readonly found: TailDamage
  /** The newest entry. */
  tail(): AuditTail
  /** Resolves once the lines are on disk. Calls must not overlap, and a failed call may be retried. */
  append(lines: readonly string[], tail: AuditTail): Promise<void>
  /** Yields each line from `from` onwards, with the next line's position. Lines appended meanwhile are not read. */
  read(from: AuditPosition): AsyncGenerator<{ readonly line: string; readonly next: AuditPosition }>
  /**
   * Finds the oldest segments to delete: those entirely older than `before`, and those that take the log over `bytes`.
   * Returns their range of entries and a function that deletes them.
   */
  old(before: Millis, bytes: number): Promise<{ last: AuditTail; from: number; remove(): Promise<void> } | undefined>
  close(): Promise<void>
}

const NAME = /^(\d{12})\.log$/
const nameOf = (seq: number): string => `${String(seq).padStart(12, '0')}.log`

/** Opens or creates the log in `folder`. Disk errors name the folder. */
export async function openSegments(folder: string, node: NodeId): Promise<AuditSegments> {
  try {
    return await openFolder(folder, node)
  } catch (error) {
    throw diskError(error, folder)
  }
}

async function openFolder(folder: string, node: NodeId): Promise<AuditSegments> {
  await mkdir(folder, { recursive: true, mode: 0o700 })
  const starts = (await readdir(folder))
    .flatMap(name => NAME.exec(name)?.[1] ?? [])
    .map(Number)
    .sort((a, b) => a - b)
  const pathOf = (start: number): string => join(folder, nameOf(start))

  let { tail, torn, damaged, length } = { ...NOTHING, tail: { seq: 0, hash: auditGenesis(node) } }
  // Continue the hash chain from the last complete entry, looking in older segments if the newest has none yet.
  for (const [back, start] of starts.toReversed().entries()) {
    const end = endOf(await readFile(pathOf(start)), start)
    if (back === 0) ({ torn, length } = end)
    damaged ??= end.damaged
    if (end.tail === undefined) continue
    tail = end.tail
    break
  }
  let file: FileHandle | undefined
  let path = ''
  /** A failed write may have left data after `length`. */
  let needsTruncate = torn !== undefined
  const newest = starts.at(-1)
  if (newest !== undefined) {
    path = pathOf(newest)
    file = await open(path, 'r+')
  }

  const begin = async (seq: number): Promise<void> => {
    const next = join(folder, nameOf(seq))
    const opened = await open(next, 'w+', 0o600)
    await syncDirectory(folder)
    await file?.close()
    file = opened
    path = next
    length = 0
    needsTruncate = false
    starts.push(seq)
  }

  return {
    found: { torn, damaged },
    tail: () => tail,
    async append(lines, after) {
      const bytes = Buffer.from(lines.map(line => `${line}\n`).join(''))
      try {
        if (file === undefined || length >= SEGMENT_BYTES) await begin(tail.seq + 1)
        if (needsTruncate) await file!.truncate(length)
        needsTruncate = true
        let written = 0
        while (written < bytes.byteLength)
          written += (await file!.write(bytes, written, bytes.byteLength - written, length + written)).bytesWritten
        await file!.datasync()
      } catch (error) {
        throw diskError(error, path === '' ? folder : path)
      }
      needsTruncate = false
      length += bytes.byteLength
      tail = after
    },
    async *read(from) {
      const all = [...starts]
      const size = length
      const within = Math.max(
        0,
        all.findLastIndex(start => start <= from.entry),
      )
      for (const [index, start] of all.entries()) {
        if (index < within) continue
        const content = await contentOf(pathOf(start))
        const whole = index === all.length - 1 ? content.subarray(0, size) : content
        const lines = whole.toString().split('\n').slice(0, -1)
        const skip = index > within || start > from.entry ? 0 : start === from.entry ? from.line : indexOf(lines, from)
        for (const [at, line] of lines.entries()) if (at >= skip) yield { line, next: { entry: start, line: at + 1 } }
      }
    },
    async old(before, bytes) {
      const sizes = await Promise.all(starts.map(async start => (await stat(pathOf(start))).size))
      let total = sizes.reduce((sum, size) => sum + size, 0)
      let gone = 0
      while (gone < starts.length - 1) {
        const next = await firstOf(pathOf(starts[gone + 1]!))
        if (next === undefined || (next.at >= before && total <= bytes)) break
        total -= sizes[gone]!
        gone += 1
      }
      if (gone === 0) return undefined
      const going = starts.slice(0, gone)
      const first = await firstOf(pathOf(starts[gone]!))
      return {
        from: going[0]!,
        last: { seq: starts[gone]! - 1, hash: first!.previous },
        async remove() {
          for (const start of going) {
            await rm(pathOf(start), { force: true })
            starts.splice(starts.indexOf(start), 1)
          }
          await syncDirectory(folder)
        },
      }
    },
    async close() {
      await file?.close()
      file = undefined
    },
  }
}

/**
 * Reads a segment. Returns an empty buffer if the segment has just been deleted under the retention limits; readers
 * learn of the gap from a `log-trimmed` entry.
 */
async function contentOf(path: string): Promise<Buffer> {
  try {
    return await readFile(path)
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return Buffer.alloc(0)
    throw diskError(error, path)
  }
}

/** Returns the index of the first line whose entry's seq is at least `from.entry`. */
function indexOf(lines: readonly string[], from: AuditPosition): number {
  const found = lines.findIndex(line => (readLine(line).entry?.seq ?? 0) >= from.entry)
  return found < 0 ? lines.length : found
}

interface End {
  readonly tail: AuditTail | undefined
  readonly torn: Uint8Array | undefined
  readonly damaged: number | undefined
  /** The offset after the last complete line. */
  readonly length: number
}
const NOTHING: Omit<End, 'tail'> = { torn: undefined, damaged: undefined, length: 0 }

/**
 * Finds the end of a segment. An unreadable line still counts as one entry, and the hash written on it is taken as that
 * entry's hash. This lets the hash chain continue without hiding the damage.
 */
function endOf(content: Buffer, start: number): End {
  const length = content.lastIndexOf(10) + 1
  const torn = length === content.byteLength ? undefined : new Uint8Array(content.subarray(length))
  const lines = content.subarray(0, length).toString().split('\n').slice(0, -1)
  const lastWhole = lines.findLastIndex(line => readLine(line).entry !== undefined)
  if (lines.length === 0) return { tail: undefined, torn, damaged: undefined, length }
  const before = lastWhole < 0 ? start - 1 : readLine(lines[lastWhole]!).entry!.seq
  const seq = before + (lines.length - 1 - lastWhole)
  const { stated, actual } = readLine(lines.at(-1)!)
  return { tail: { seq, hash: stated ?? actual }, torn, damaged: seq > before ? seq : undefined, length }
}

/** A segment's first entry. Undefined if it is unreadable, in which case the preceding segment is not trimmed. */
async function firstOf(path: string): Promise<{ at: Millis; previous: Digest } | undefined> {
  const content = await readFile(path)
  return readLine(content.subarray(0, content.indexOf(10)).toString()).entry
}

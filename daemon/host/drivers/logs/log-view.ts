import { type FileHandle, stat } from 'node:fs/promises'
import { setTimeout as delay } from 'node:timers/promises'
import { createSerialQueue, type SerialQueue } from '../../../base/serial-queue.ts'
import { type Losses, readLosses } from './log-losses.ts'
import {
  indexPathOf,
  type LogSegment,
  loadStamps,
  NEWLINE,
  openIfThere,
  readSegment,
  type SegmentFiles,
  scanSegment,
} from './log-segment.ts'

export const LOG_FILE = 'app.log'
const BLOCK_BYTES = 64 * 1024
/** How many times, and at what interval, a reader retries while the log is being rotated. */
const ROTATION = { attempts: 100, pollMs: 10 }

export function countLines(bytes: Buffer): number {
  let count = 0
  for (let at = bytes.indexOf(NEWLINE); at >= 0; at = bytes.indexOf(NEWLINE, at + 1)) count += 1
  return count
}

/** Presents a log's rotated and current files as one byte stream. Positions only grow; truncation leaves a gap. */
export class LogView {
  /** The position after the last byte. */
  readonly end: number
  /** The time of the last write to the log. */
  readonly at: number
  private readonly segments: readonly LogSegment[]

  constructor(
    rotated: LogSegment | undefined,
    readonly current: LogSegment,
    readonly losses: Losses,
  ) {
    this.segments = rotated !== undefined && rotated.end <= current.base ? [rotated, current] : [current]
    this.end = current.end
    this.at = Math.max(current.at, rotated?.at ?? 0)
  }

  /** Returns the first position at or after `position` that still exists. Skips a line whose start was deleted. */
  async seek(position: number): Promise<number> {
    const segment = this.segments.find(({ end }) => position < end) ?? this.current
    if (position > segment.base) return Math.min(position, this.end)
    if (!segment.midLine || this.stretchAt(segment.base).from < segment.base) return segment.base
    // Skip a line whose start was deleted, because redaction would not recognize a partial secret in it.
    const bytes = await this.read(segment.base, segment.base + BLOCK_BYTES)
    return segment.base + (bytes.indexOf(NEWLINE) + 1 || bytes.length)
  }

  /** Returns the gap-free range of the log that contains `position`. */
  stretchAt(position: number): { from: number; to: number } {
    const first = this.segments[0]!
    if (first.end === this.current.base) return { from: first.base, to: this.end }
    const { base, end } = position <= first.end ? first : this.current
    return { from: base, to: end }
  }

  /** Reads the bytes that still exist between two positions. */
  async read(from: number, to: number): Promise<Buffer> {
    const parts = this.segments
      .filter(({ base, end }) => Math.max(base, from) < Math.min(end, to))
      .map(segment => readSegment(segment, Math.max(segment.base, from), Math.min(segment.end, to)))
    return Buffer.concat(await Promise.all(parts))
  }

  /** Counts the complete lines before `position`, including lines that rotation has deleted. */
  async linesBefore(position: number): Promise<number> {
    let count = this.losses.rotated
    for (const { base, end } of this.segments)
      for (let from = base; from < Math.min(end, position); from += 4 * BLOCK_BYTES)
        count += countLines(await this.read(from, Math.min(end, position, from + 4 * BLOCK_BYTES)))
    return count
  }

  /** Returns where the last `count` lines before position `to` begin. An unterminated line counts as a line. */
  async startOfLines(count: number, to: number): Promise<number> {
    if (count === 0) return to
    let left = count
    for (const { base, end } of this.segments.toReversed()) {
      // Skip the last byte before `to` or before a gap in the log: that byte ends a line whether or not it is a
      // newline.
      let high = Math.min(end, to - 1, this.stretchAt(base).to - 1)
      for (; high > base; high -= BLOCK_BYTES) {
        const low = Math.max(base, high - BLOCK_BYTES)
        const bytes = await this.read(low, high)
        for (let at = bytes.length - 1; at >= 0; at--) if (bytes[at] === NEWLINE && --left === 0) return low + at + 1
      }
      if (base < Math.min(end, to) && this.stretchAt(base).from === base && --left === 0) return base
    }
    return 0
  }

  /** Returns the position of the first line written at or after `since`. */
  async startOfTime(since: number): Promise<number> {
    const segment = this.segments.find(({ at, base, end }) => at >= since && end > base)
    if (segment === undefined) return this.end
    const { from } = (await loadStamps(segment))(({ at }) => at >= since)
    return this.startOfLines(1, from + 1)
  }

  /** Returns a function that says when the byte at a position between `from` and `to` was written. */
  async clock(from: number, to: number): Promise<(position: number) => number> {
    const segments = this.segments.filter(({ base, end }) => base < to && from < end)
    const searches = await Promise.all(segments.map(loadStamps))
    return position =>
      searches[segments.findIndex(({ end }) => position < end)]?.(({ end }) => position < end).at ?? this.at
  }
}

/** Undefined if there is no such file. */
export const inodeOf = async (path: string): Promise<number | undefined> =>
  (await stat(path).catch(() => undefined))?.ino

/** Queues that serialize this process's access to each log. The key is the path, because callers share no object. */
const queues = new Map<string, { readonly queue: SerialQueue; users: number }>()

/** Calls `use` with the log as it is now. The view is undefined if there is no log. */
export async function withLog<T>(path: string, use: (view: LogView | undefined) => Promise<T> | T): Promise<T> {
  const shared = queues.get(path) ?? { queue: createSerialQueue(), users: 0 }
  queues.set(path, shared)
  shared.users += 1
  try {
    return await shared.queue(() => withView(path, use))
  } finally {
    shared.users -= 1
    if (shared.users === 0) queues.delete(path)
  }
}

/**
 * Calls `use` with a consistent view of the log. Retries if the writer process rotates the files while they are being
 * opened.
 */
async function withView<T>(path: string, use: (view: LogView | undefined) => Promise<T> | T): Promise<T> {
  for (let attempt = 1; ; attempt++) {
    const opened: (FileHandle | undefined)[] = []
    const openFiles = async (path: string): Promise<SegmentFiles | undefined> => {
      for (const each of [path, indexPathOf(path)]) opened.push(await openIfThere(each))
      const [file, index] = opened.slice(-2)
      return file !== undefined && (await file.stat()).isFile() ? { path, file, index } : undefined
    }
    try {
      const isLast = attempt === ROTATION.attempts
      const current = await openFiles(path)
      if (current === undefined && (isLast || (await inodeOf(`${path}.1`)) === undefined)) return await use(undefined)
      const [older, losses] = [await openFiles(`${path}.1`), await readLosses(path)]
      const inode = await inodeOf(path)
      if (current !== undefined && (isLast || inode === (await current.file.stat()).ino)) {
        const rotated = older && (await scanSegment(older))
        return await use(new LogView(rotated, await scanSegment(current, rotated), losses))
      }
    } finally {
      await Promise.all(opened.map(handle => handle?.close()))
    }
    await delay(ROTATION.pollMs)
  }
}

import { createSerialQueue, type SerialQueue } from '../../../base/serial-queue.ts'
import { type LogSegment, loadStamps, NEWLINE, readSegment, scanSegment } from './log-segment.ts'

export const LOG_FILE = 'app.log'
const BLOCK_BYTES = 64 * 1024

/** The rotated and the current file of a log as one run of bytes. Positions only grow, and truncation leaves a gap. */
export class LogView {
  /** The position after the last byte. */
  readonly end: number
  /** When it was last written to. */
  readonly at: number
  private readonly segments: readonly LogSegment[]

  constructor(
    rotated: LogSegment | undefined,
    readonly current: LogSegment,
  ) {
    this.segments = rotated !== undefined && rotated.end <= current.base ? [rotated, current] : [current]
    this.end = current.end
    this.at = Math.max(current.at, rotated?.at ?? 0)
  }

  /** The first position from `position` on that can be shown. */
  async seek(position: number): Promise<number> {
    const segment = this.segments.find(({ end }) => position < end) ?? this.current
    if (position > segment.base) return Math.min(position, this.end)
    if (!segment.midLine || this.stretchAt(segment.base).from < segment.base) return segment.base
    // The start of this line is gone, so the rest of a secret in it would not be recognized.
    const bytes = await this.read(segment.base, segment.base + BLOCK_BYTES)
    return segment.base + (bytes.indexOf(NEWLINE) + 1 || bytes.length)
  }

  /** The contiguous range that contains a position. */
  stretchAt(position: number): { from: number; to: number } {
    const first = this.segments[0]!
    if (first.end === this.current.base) return { from: first.base, to: this.end }
    const { base, end } = position <= first.end ? first : this.current
    return { from: base, to: end }
  }

  /** The bytes that are kept between two positions. */
  async read(from: number, to: number): Promise<Buffer> {
    const parts = this.segments
      .filter(({ base, end }) => Math.max(base, from) < Math.min(end, to))
      .map(segment => readSegment(segment, Math.max(segment.base, from), Math.min(segment.end, to)))
    return Buffer.concat(await Promise.all(parts))
  }

  /** Where the last `count` lines before position `to` begin. A line without a newline counts. */
  async startOfLines(count: number, to: number): Promise<number> {
    if (count === 0) return to
    let left = count
    for (const { base, end } of this.segments.toReversed()) {
      // The last byte of a stretch ends a line, newline or not.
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

  /** Where the lines begin that were written at or after a time. */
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

/** The supervisor rotates a log while others read it, and they know each other only by its path. */
const queues = new Map<string, { readonly queue: SerialQueue; users: number }>()

/** Updates a log's index and calls `use` with exclusive access. The view is undefined if there is no log. */
export async function withLog<T>(path: string, use: (view: LogView | undefined) => Promise<T> | T): Promise<T> {
  const shared = queues.get(path) ?? { queue: createSerialQueue(), users: 0 }
  queues.set(path, shared)
  shared.users += 1
  try {
    return await shared.queue(async () => {
      const rotated = await scanSegment(`${path}.1`)
      const current = await scanSegment(path, rotated)
      return use(current && new LogView(rotated, current))
    })
  } finally {
    shared.users -= 1
    if (shared.users === 0) queues.delete(path)
  }
}

import * as z from 'zod'
import { fields, MAX_LOG_LINE, millis, settings } from '../../../protocol/index.ts'
import { type Redact, redactExcerpt, SECRET_CONTEXT_BYTES } from '../../base/redaction.ts'
import { countLines, type LogView } from '../drivers/index.ts'

export const MIN_PAGE_BYTES = 4 * 1024
export const MAX_PAGE_BYTES = 128 * 1024
const MAX_PAGE_LINES = 4096
/** How long follow mode waits for the rest of a line that has no newline yet. */
const UNFINISHED_LINE_MS = 1_000
const NEWLINE = 0x0a

/** A request for one page of a log. It carries the read position, so hosts keep no state for readers. */
export const pageRequestSchema = z.object({
  layer: fields.label,
  /** The log of this job, instead of the program's. */
  job: settings.jobName.optional(),
  /** The previous page's `next`. Null for the first page, whose start is set by `since` and `tail`. */
  cursor: fields.counter.nullable(),
  /** The previous page's `line`. Requests from fleetd 0.2 omit this field, and get responses without line counts. */
  line: fields.counter.nullable().optional(),
  since: fields.counter.nullable(),
  tail: fields.counter.nullable(),
  /**
   * The position to stop at, taken from an earlier page's `end`. It ensures that the read ends even if the program
   * writes faster than the client reads.
   */
  until: fields.counter.nullable(),
  follow: z.boolean(),
  maxBytes: z.number().int().min(MIN_PAGE_BYTES).max(MAX_PAGE_BYTES),
})
export type PageRequest = z.infer<typeof pageRequestSchema>
type Reading = Omit<PageRequest, 'layer' | 'job'>

export const pageSchema = z.object({
  lines: z.array(z.object({ at: fields.time, text: z.string().max(MAX_LOG_LINE) })).max(2 * MAX_PAGE_LINES),
  next: fields.counter,
  /** The log position at which this read ends. There is more to read while `next` is less than `end`. */
  end: fields.counter,
  /** True if output between the cursor and this page was lost to rotation or truncation before it was read. */
  skipped: z.boolean(),
  /** How many lines have ended before `next`, since the log began. */
  line: fields.counter.optional(),
  /** How many of the requested lines before this page were lost to log rotation. */
  rotated: fields.counter.optional(),
  /** How many lines at the end of the log could not be written. */
  unwritten: fields.counter.optional(),
})
export type LogPage = z.infer<typeof pageSchema>

export interface PageContext {
  readonly redact: Redact
  readonly now: number
}

/** Reads the next lines of a log, with their times and without secrets. */
export async function readPage(view: LogView, request: Reading, context: PageContext): Promise<LogPage> {
  // A cursor beyond the end belongs to a log that was deleted.
  const cursor = request.cursor !== null && request.cursor > view.end ? 0 : request.cursor
  const from = await view.seek(cursor ?? (await firstPosition(view, request)))
  const skipped = cursor !== null && cursor > 0 && from > cursor + 1
  const page = { ...(await readLines(view, from, request, context)), skipped }
  if (request.line === undefined) return page

  const line = request.line !== null && from === request.cursor ? request.line : await view.linesBefore(from)
  const firstWanted = request.line ?? (from === (await view.seek(0)) ? 0 : line)
  const counts = { rotated: Math.max(0, line - firstWanted), unwritten: view.losses.unwritten }
  return { ...page, ...counts, line: line + countLines(await view.read(from, page.next)) }
}

async function readLines(
  view: LogView,
  from: number,
  request: Reading,
  { redact, now }: PageContext,
): Promise<Pick<LogPage, 'lines' | 'next' | 'end'>> {
  const end = Math.min(view.end, request.until ?? view.end)
  if (from >= end) return { lines: [], next: from, end: from }

  const stretch = view.stretchAt(from)
  const limit = Math.min(end, stretch.to)
  const bytes = await view.read(from, Math.min(limit, from + request.maxBytes))
  const isLast = from + bytes.length === limit
  const mayGrow = request.follow && limit === end && (end < view.end || Math.abs(now - view.at) < UNFINISHED_LINE_MS)
  const { starts, length } = splitLines(bytes, isLast ? (mayGrow ? 'hold' : 'take') : 'cut')
  if (length === 0) return { lines: [], next: from, end: from }

  const next = from + length
  const before = await view.read(Math.max(stretch.from, from - SECRET_CONTEXT_BYTES), from)
  const after = await view.read(next, Math.min(stretch.to, next + SECRET_CONTEXT_BYTES))
  const excerpt = { before: decode(before), text: decode(bytes.subarray(0, length)), after: decode(after) }
  const texts = redactExcerpt(excerpt, redact).split('\n')
  if (texts.at(-1) === '') texts.pop()
  const timeAt = await view.clock(from, next)
  // Skip a leading newline that only terminates a line already shown, so that it does not appear as an empty line.
  const endsShownLine = texts[0] === '' && before.length > 0 && before.at(-1) !== NEWLINE
  const lines = texts.flatMap((text, index) => {
    const at = millis(timeAt(from + (starts[index] ?? starts.at(-1)!)))
    return index === 0 && endsShownLine ? [] : piecesOf(text.replace(/\r$/, '')).map(piece => ({ at, text: piece }))
  })
  return { lines, next, end }
}

async function firstPosition(view: LogView, { since, tail }: Reading): Promise<number> {
  const byTime = since === null ? 0 : await view.startOfTime(since)
  return tail === null ? byTime : Math.max(byTime, await view.startOfLines(tail, view.end))
}

/** Decodes log bytes and drops NULs, which appear when a file is truncated while a program is writing to it. */
const decode = (bytes: Buffer): string => bytes.toString().replaceAll('\0', '')

/**
 * Returns each line's start offset and the total bytes consumed. `rest` says how to treat an unterminated last line.
 */
function splitLines(bytes: Buffer, rest: 'take' | 'hold' | 'cut'): { starts: number[]; length: number } {
  const starts: number[] = []
  let length = 0
  for (let at = bytes.indexOf(NEWLINE); at >= 0; at = bytes.indexOf(NEWLINE, length)) {
    starts.push(length)
    length = at + 1
    if (starts.length === MAX_PAGE_LINES) return { starts, length }
  }
  if (rest === 'take') return { starts: [...starts, length], length: bytes.length }
  if (rest === 'hold' || length > 0) return { starts, length }
  // A single line fills the whole page. Split the line before its last UTF-8 character, which may be incomplete.
  length = Math.max(0, bytes.length - 1)
  while (length > bytes.length - 4 && (bytes[length]! & 0xc0) === 0x80) length--
  return { starts: [0], length }
}

function piecesOf(line: string): string[] {
  const pieces: string[] = []
  let rest = line
  while (rest.length > MAX_LOG_LINE) {
    const splitsPair = rest.codePointAt(MAX_LOG_LINE - 1)! > 0xffff
    pieces.push(rest.slice(0, MAX_LOG_LINE - (splitsPair ? 1 : 0)))
    rest = rest.slice(pieces.at(-1)!.length)
  }
  return [...pieces, rest]
}

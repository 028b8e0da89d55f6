import type * as z from 'zod'
import { statementOf } from './fields.ts'

/**
 * One thing that the daemon can be asked. `events` makes it a stream of Server-Sent Events: `update` carries
 * `events`, `result` (for what ends by itself) carries `result` and is the last, and `problem` is a problem document and is the last.
 */
export interface Route {
  readonly summary: string
  readonly params?: z.ZodObject
  readonly query?: z.ZodObject
  readonly body?: z.ZodType
  readonly result?: z.ZodType
  readonly events?: z.ZodType
  /** No update may be left out: a caller that falls too far behind is cut off. Otherwise it gets the newest. */
  readonly lossless?: true
  /**
   * The query parameter that says where to go on. Each update carries a `cursor`, which is also its SSE id, and a caller that
   * reconnects with `Last-Event-ID` goes on behind it.
   */
  readonly resume?: string
  /** The answer is bytes and no JSON: all of them, of a length that is said beforehand, or the connection is cut. */
  readonly download?: true
  /** The body is bytes (application/octet-stream) and no JSON. */
  readonly upload?: true
  /** Largest body, in bytes. Default 16 KiB. */
  readonly maxBody?: number
}

/** A statement of at most `max` bytes in base64url, with the JSON around it. */
export const sized = (max: number) => ({ body: statementOf(max), maxBody: Math.ceil((max * 4) / 3) + 1024 })

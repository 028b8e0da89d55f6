import type * as z from 'zod'
import { statementOf } from './fields.ts'

/**
 * One API route. If the `events` schema is set, the response is a stream of Server-Sent Events. Each `update` event
 * carries a value of that schema. The last event is `result` if the stream ends normally, or `problem` on an error.
 */
export interface Route {
  readonly summary: string
  readonly params?: z.ZodObject
  readonly query?: z.ZodObject
  readonly body?: z.ZodType
  readonly result?: z.ZodType
  readonly events?: z.ZodType
  /**
   * If set, every update is delivered, and a caller that falls too far behind is disconnected. If not set, a slow
   * caller gets only the newest update.
   */
  readonly lossless?: true
  /**
   * The name of the query parameter that holds the position to resume from. Each update's `cursor` is also sent as its
   * SSE id, so a caller can also resume by reconnecting with `Last-Event-ID`.
   */
  readonly resume?: string
  /** The response is binary, with a Content-Length. On an error the connection is closed early. */
  readonly download?: true
  /** The request body is binary (application/octet-stream). */
  readonly upload?: true
  /** The maximum body size in bytes. Defaults to 16 KiB. */
  readonly maxBody?: number
}

/** A JSON body with one base64url statement of at most `max` bytes. */
export const sized = (max: number) => ({ body: statementOf(max), maxBody: Math.ceil((max * 4) / 3) + 1024 })

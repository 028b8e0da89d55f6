import type { ServerResponse } from 'node:http'
import { FleetError, HTTP_STATUS, PROBLEM_TYPE, toFleetError, toProblem } from '../../../protocol/index.ts'

/**
 * How long to delay the headers while waiting for the first event. Until they are sent, an error can still be reported
 * as an HTTP status.
 */
const HEADERS_DELAY_MS = 1_000
/** The minimum time between updates of a lossy stream. The newest update is always delivered. */
const UPDATE_INTERVAL_MS = 100
/** An idle stream sends a comment this often, so both ends notice a dead peer (HTML standard, 9.2.7). */
const HEARTBEAT_MS = 15_000
/** How far the reader of a lossless stream may fall behind before it is disconnected. */
const MAX_BACKLOG_BYTES = 4 * 1024 * 1024
/** How long a reader that fell behind gets to drain the buffer before its socket is destroyed. */
const DRAIN_TIMEOUT_MS = 10_000

export interface StreamOptions {
  /** If set, every update is sent, even to a slow reader. */
  readonly lossless?: boolean
  /** The event id of an update or result, for callers that resume. Defaults to a counter. */
  readonly idOf?: (data: unknown) => number | undefined
}

/**
 * Serves one stream of Server-Sent Events: any number of `update`s, then `result` or `problem`. A lossy stream sends a
 * slow reader only the newest update. A lossless stream sends every update, and the `update` callback resolves once the
 * reader has caught up. If the producer does not await that callback, a reader that falls too far behind is
 * disconnected. The returned promise resolves when the stream ends, and never rejects.
 */
export async function serveStream<U>(
  response: ServerResponse,
  signal: AbortSignal,
  run: (update: (update: U) => Promise<void>) => Promise<unknown>,
  { lossless = false, idOf }: StreamOptions = {},
): Promise<void> {
  let id = 0
  let waiting: { update: U } | undefined
  let blocked = false
  let lastUpdate = 0
  let timer: NodeJS.Timeout | undefined

  const open = (): void => {
    if (response.headersSent || signal.aborted) return
    response.writeHead(200, { 'content-type': 'text/event-stream', 'cache-control': 'no-store' })
    response.flushHeaders()
  }
  const write = (event: string, data: unknown): void => {
    open()
    id += 1
    blocked = !response.write(`id: ${idOf?.(data) ?? id}\nevent: ${event}\ndata: ${JSON.stringify(data)}\n\n`)
  }
  const flush = (): void => {
    clearTimeout(timer)
    timer = undefined
    if (waiting === undefined || blocked || signal.aborted) return
    const { update } = waiting
    waiting = undefined
    lastUpdate = performance.now()
    write('update', update)
  }
  const cutOff = (): void => {
    const error = new FleetError(
      'unavailable',
      `the stream was closed because the client fell ${MAX_BACKLOG_BYTES} bytes behind; read faster, or request less`,
    )
    write('problem', toProblem(error))
    response.end()
    setTimeout(() => response.destroy(), DRAIN_TIMEOUT_MS).unref()
  }
  const update = async (next: U): Promise<void> => {
    if (response.writableEnded) return
    waiting = { update: next }
    timer ??= setTimeout(flush, Math.max(0, lastUpdate + UPDATE_INTERVAL_MS - performance.now()))
  }
  const waiters = new Set<() => void>()
  const release = (): void => {
    for (const done of waiters) done()
    waiters.clear()
  }
  const updateEach = async (next: U): Promise<void> => {
    if (response.writableEnded || signal.aborted) return
    write('update', next)
    if (response.writableLength > MAX_BACKLOG_BYTES) return cutOff()
    if (blocked) await new Promise<void>(done => void waiters.add(done))
  }
  const onDrain = (): void => {
    blocked = false
    release()
    flush()
  }

  response.on('drain', onDrain)
  response.on('close', release)
  const opening = setTimeout(open, HEADERS_DELAY_MS)
  const heartbeat = setInterval(() => {
    if (response.headersSent && !blocked) blocked = !response.write(':\n\n')
  }, HEARTBEAT_MS)
  try {
    const result = await run(lossless ? updateEach : update)
    if (signal.aborted || response.writableEnded) return
    blocked = false
    flush()
    if (result !== undefined) write('result', result)
    open()
    response.end()
  } catch (thrown) {
    if (signal.aborted || response.writableEnded) return
    const error = toFleetError(thrown)
    const problem = toProblem(error)
    if (response.headersSent) {
      blocked = false
      flush()
      write('problem', problem)
      response.end()
    } else {
      response.writeHead(HTTP_STATUS[error.code], { 'content-type': PROBLEM_TYPE }).end(JSON.stringify(problem))
    }
  } finally {
    response.off('drain', onDrain)
    response.off('close', release)
    release()
    clearTimeout(opening)
    clearTimeout(timer)
    clearInterval(heartbeat)
  }
}

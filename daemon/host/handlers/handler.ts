import { setTimeout as sleep } from 'node:timers/promises'
import type { LimitFunction } from 'p-limit'
import type { Logger } from 'pino'
import { FleetError, type Millis, toFleetError } from '../../../protocol/index.ts'
import { createSerialQueue } from '../../base/serial-queue.ts'
import type { BusEvent, UserEvent } from '../../cluster/event-bus.ts'
import { coalesced } from './coalesced.ts'
import type { Cursors } from './cursors.ts'
import type { ScriptResult } from './script.ts'
import { type HandlerSpec, kindOf, matches } from './spec.ts'

/** The maximum number of member events and queries queued for one handler. Beyond it, the oldest is dropped. */
export const QUEUE_LIMIT = 256
/** The delay before reading the event log again after an error. */
const RETRY_MS = 1_000

/** The part of the user event log that handlers need. */
export interface EventLog {
  /**
   * Yields the events after `cursor`, in order. `follow` waits for more until the signal aborts; `news` skips events
   * from before this node joined. Throws if the next event was pruned (the error has `detail.oldest`), or if the cursor
   * is past the end of the log (the error has `detail.newest`).
   */
  since(
    cursor: number | undefined,
    options: { follow: boolean; news: boolean },
    signal: AbortSignal,
  ): AsyncIterable<UserEvent>
  /** Yields the events from before this node joined. */
  history(signal: AbortSignal): AsyncIterable<UserEvent>
}

/** Counters of handler activity since the daemon started. */
export interface HandlerCounts {
  started: number
  failed: number
  timedOut: number
  /** The number of member events and queries dropped because the queue was full or their deadline had passed. */
  dropped: number
}

export interface HandlerInit {
  readonly spec: HandlerSpec
  readonly cursors: Cursors
  /** Limits how many scripts run at once, across all handlers. */
  readonly pool: LimitFunction
  readonly counts: HandlerCounts
  readonly now: () => Millis
  readonly log: Logger
  /** The running script is killed when this signal aborts. */
  readonly kill: AbortSignal
  /** Removes outdated entries from a queued event. Returns undefined if nothing is left to report. */
  refresh(occurrence: BusEvent): BusEvent | undefined
  run(spec: HandlerSpec, occurrence: BusEvent, signal: AbortSignal): Promise<ScriptResult>
}

/** Runs one handler's script for one event at a time, in order. */
export interface EventHandler {
  readonly spec: HandlerSpec
  /** Queues a member event or query, and returns at once. */
  enqueue(occurrence: BusEvent): void
  /** Tells the handler that the log has a new user event. A new handler starts reading at the first such event. */
  notify(event: UserEvent): void
  /** Sets the source of user events. */
  follow(events: EventLog): void
  /** Runs the script in the background for events from before this node joined, unless they were already replayed. */
  replay(): void
  queued(): number
  /**
   * Stops the handler, and waits for any running script to exit. `removed` means that the handler was deleted from the
   * configuration.
   */
  stop(options: { removed: boolean }): Promise<void>
}

export function createHandler(init: HandlerInit): EventHandler {
  const { spec, cursors, pool, counts, log } = init
  const stopping = new AbortController()
  const scripts = createSerialQueue()
  const waiting: BusEvent[] = []
  let draining: Promise<void> | undefined
  let cursor = cursors.get(spec)
  let events: EventLog | undefined
  let reading: Promise<void> | undefined
  let initialSave: Promise<void> | undefined
  let replaying = Promise.resolve()
  let full = false
  /** The cursors of the last event that was read, and of the last one that matched this handler. */
  let lastRead = 0
  let lastMatched = 0

  /** Saves the cursor without running a script (a script run saves the cursor itself). A failure is only logged. */
  const saveCursor = async (place: number): Promise<void> => {
    await cursors
      .set(spec, place)
      .catch(error =>
        log.warn(
          { err: error, handler: spec.text },
          "failed to save an event handler's position in the user event log",
        ),
      )
  }

  /**
   * Runs the script once this handler's earlier runs have ended and the pool has room. `first` is called just before
   * the script; if it throws, the script is skipped.
   */
  const inTurn = (occurrence: BusEvent, first?: () => Promise<void>): Promise<void> =>
    scripts(() =>
      pool(async () => {
        if (stopping.signal.aborted) return
        if (occurrence.type === 'query' && init.now() >= occurrence.query.deadline) {
          counts.dropped++
          log.debug({ handler: spec.text, query: occurrence.query.name }, 'dropped a query whose deadline has passed')
          return
        }
        const current = init.refresh(occurrence)
        if (current === undefined) return
        await first?.()
        counts.started++
        await handle(current)
      }),
    )

  const handle = async (occurrence: BusEvent): Promise<void> => {
    const about = { handler: spec.text, event: kindOf(occurrence) }
    const startedAt = init.now()
    const result = await init.run(spec, occurrence, init.kill)
    const took = init.now() - startedAt
    if (result.ok) log.debug({ ...about, took }, 'event handler finished')
    else {
      counts.failed++
      if (result.ended.end === 'timeout') counts.timedOut++
      log.warn({ ...about, took }, `an event handler failed: ${result.reason}`)
    }
    if (occurrence.type !== 'query') return
    if (result.cut > 0)
      log.warn({ ...about, cut: result.cut }, `query handler response truncated to ${result.stdout.length} bytes`)
    // As in Serf, empty output sends no response.
    if (!result.ok || result.stdout.length === 0) return
    try {
      await occurrence.query.respond(result.stdout)
    } catch (error) {
      log.warn(about, `failed to send a query handler's response: ${toFleetError(error).message}`)
    }
  }

  const drain = async (): Promise<void> => {
    while (!stopping.signal.aborted) {
      const occurrence = waiting.shift()
      if (occurrence === undefined) break
      if (waiting.length === 0) full = false
      await inTurn(occurrence).catch(error =>
        log.error({ err: error, handler: spec.text }, 'an event handler could not be run'),
      )
    }
    draining = undefined
  }

  const dropOldest = (): void => {
    waiting.shift()
    counts.dropped++
    if (full) return
    full = true
    log.warn(
      { handler: spec.text },
      `an event handler is too slow: ${QUEUE_LIMIT} events are queued; dropping the oldest until it catches up`,
    )
  }

  const read = async (from: EventLog, signal: AbortSignal): Promise<void> => {
    const wanted = only(from.since(cursor, { follow: true, news: true }, signal))
    for await (const event of coalesced(wanted, init.now)) {
      await inTurn({ type: 'event', event }, async () => {
        // Save the cursor before the script starts: a crash in between skips the event, but never runs it twice.
        await cursors.set(spec, event.cursor)
        cursor = event.cursor
      })
      if (signal.aborted) return
    }
    if (!signal.aborted) throw new FleetError('internal', 'the user event stream ended unexpectedly')
  }
  async function* only(all: AsyncIterable<UserEvent>): AsyncGenerator<UserEvent> {
    for await (const event of all) {
      lastRead = event.cursor
      if (!matches(spec, kindOf({ type: 'event', event }))) continue
      lastMatched = event.cursor
      yield event
    }
  }

  const readHistory = async (from: EventLog): Promise<void> => {
    for await (const event of coalesced(notReplayed(from.history(stopping.signal)), init.now))
      await inTurn({ type: 'event', event }, () => cursors.set(spec, event.cursor, 'history'))
  }
  async function* notReplayed(all: AsyncIterable<UserEvent>): AsyncGenerator<UserEvent> {
    const last = cursors.get(spec, 'history') ?? 0
    for await (const event of all)
      if (event.cursor > last && matches(spec, kindOf({ type: 'event', event }))) yield event
  }

  const keepReading = async (): Promise<void> => {
    const { signal } = stopping
    while (!signal.aborted) {
      // Cancels the pending read of the log if this attempt fails.
      const attempt = new AbortController()
      const end = (): void => attempt.abort()
      signal.addEventListener('abort', end, { once: true })
      try {
        await read(events!, attempt.signal)
      } catch (error) {
        if (signal.aborted) return
        end()
        const next = afterGap(error)
        if (next !== undefined) {
          log.error(
            { handler: spec.text, from: cursor, to: next },
            `an event handler missed user events and will resume after event log position ${next}: ${toFleetError(error).message}`,
          )
          cursor = next
          continue
        }
        log.error({ err: error, handler: spec.text }, 'failed to handle user events; retrying')
        await sleep(RETRY_MS, undefined, { signal }).catch(() => undefined)
      } finally {
        signal.removeEventListener('abort', end)
      }
    }
  }
  const readOnceKnown = (): void => {
    if (events !== undefined && cursor !== undefined && !stopping.signal.aborted) reading ??= keepReading()
  }

  return {
    spec,
    enqueue(occurrence) {
      if (stopping.signal.aborted) return
      if (waiting.length >= QUEUE_LIMIT) dropOldest()
      waiting.push(occurrence)
      draining ??= drain()
    },
    notify(event) {
      if (cursor === undefined) {
        cursor = event.cursor - 1
        initialSave = saveCursor(cursor)
      }
      readOnceKnown()
    },
    follow(from) {
      events = from
      readOnceKnown()
    },
    replay() {
      const from = events
      if (from === undefined) return
      replaying = replaying
        .then(() => readHistory(from))
        .catch(error =>
          log.error(
            { err: error, handler: spec.text },
            'failed to replay past user events for an event handler; repeat the join command to retry',
          ),
        )
    },
    queued: () => waiting.length,
    async stop({ removed }) {
      stopping.abort()
      await Promise.all([initialSave, reading, replaying, draining, scripts(async () => undefined)])
      // Save the cursor past trailing events that did not match this handler. Otherwise they would be reported as
      // missed once the log prunes them.
      if (!removed && cursor !== undefined && lastMatched <= cursor && lastRead > cursor) await saveCursor(lastRead)
    },
  }
}

/** If `error` reports a gap in the event log, returns the cursor to resume from. Otherwise returns undefined. */
function afterGap(error: unknown): number | undefined {
  const { oldest, newest } = toFleetError(error).detail
  if (typeof oldest === 'number') return oldest - 1
  return typeof newest === 'number' ? newest : undefined
}

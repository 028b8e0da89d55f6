import pLimit from 'p-limit'
import type { Logger } from 'pino'
import type { MemberSnapshot } from '../../../membership/index.ts'
import type { Millis, NodeId } from '../../../protocol/index.ts'
import type { BusEvent, EventBus } from '../../cluster/event-bus.ts'
import { type CursorStore, openCursors } from './cursors.ts'
import { createHandler, type EventHandler, type EventLog, type HandlerCounts } from './handler.ts'
import { createMemberEventBatcher, withoutStaleAbsences } from './member-events.ts'
import { runScript } from './script.ts'
import { type HandlerNode, stdinOf, variablesOf } from './script-input.ts'
import { type HandlerSpec, isInternal, kindOf, matches, readsEvents } from './spec.ts'

/** How long running scripts get to finish when the daemon stops. */
const STOP_GRACE_MS = 5_000

export interface HandlersConfig {
  readonly eventHandler: readonly HandlerSpec[]
  /** Milliseconds that a script may run. */
  readonly handlerTimeout: number
  /** How many scripts may run at once, across all handlers. */
  readonly handlerConcurrency: number
}

export interface HandlersInit {
  readonly config: HandlersConfig
  readonly eventBus: EventBus
  readonly store: CursorStore
  readonly self: () => HandlerNode
  readonly nameOf: (node: NodeId) => string | undefined
  readonly members: () => readonly MemberSnapshot[]
  readonly now: () => Millis
  readonly log: Logger
}

export interface EventHandlers {
  /** Sets the source of user events, and starts handling them. */
  follow(events: EventLog): void
  /** Replays the user events from before this node joined, at most once per handler. Must be called after `follow`. */
  replay(): void
  /** Applies a new configuration. Unchanged handlers keep running; the queues of removed ones are dropped. */
  configure(config: HandlersConfig): void
  stats(): HandlerCounts & { readonly handlers: number; readonly running: number; readonly queued: number }
  /** Stops all handlers. Resolves once the running scripts have exited; any left after five seconds are killed. */
  stop(): Promise<void>
}

/**
 * Runs this host's event handlers for events from the bus. Publishers never wait for a script. Throws `corrupt` if the
 * cursor file is damaged.
 */
export async function createHandlers(init: HandlersInit): Promise<EventHandlers> {
  const { eventBus, now, log } = init
  const cursors = await openCursors(init.store)
  const kill = new AbortController()
  const counts: HandlerCounts = { started: 0, failed: 0, timedOut: 0, dropped: 0 }
  let config = init.config
  const pool = pLimit(config.handlerConcurrency)
  let handlers = new Map<string, EventHandler>()
  const ending = new Set<Promise<void>>()
  let events: EventLog | undefined

  const create = (spec: HandlerSpec): EventHandler =>
    createHandler({
      spec,
      cursors,
      pool,
      counts,
      now,
      log,
      kill: kill.signal,
      refresh: occurrence => withoutStaleAbsences(occurrence, init.members),
      run: ({ script }, occurrence, signal) =>
        runScript({
          script,
          variables: variablesOf(occurrence, init.self(), init.nameOf),
          stdin: stdinOf(occurrence),
          timeout: config.handlerTimeout,
          signal,
        }),
    })

  const end = (handler: EventHandler, removed: boolean): void => {
    const ended = handler.stop({ removed }).finally(() => ending.delete(ended))
    ending.add(ended)
  }

  const configure = (next: HandlersConfig): void => {
    config = next
    pool.concurrency = next.handlerConcurrency
    const before = handlers
    handlers = new Map()
    cursors
      .keep(next.eventHandler)
      .catch(error =>
        init.log.warn({ err: error }, "failed to save the event handlers' positions in the user event log"),
      )
    for (const spec of next.eventHandler) {
      const kept = before.get(spec.text)
      before.delete(spec.text)
      const handler = kept ?? create(spec)
      handlers.set(spec.text, handler)
      if (kept === undefined && events !== undefined && readsEvents(spec)) handler.follow(events)
    }
    for (const gone of before.values()) end(gone, true)
  }

  const dispatch = (occurrence: BusEvent): void => {
    const kind = kindOf(occurrence)
    for (const handler of handlers.values()) if (matches(handler.spec, kind)) handler.enqueue(occurrence)
  }
  const memberEvents = createMemberEventBatcher(now, dispatch)
  const unsubscribe = eventBus.subscribe(occurrence => {
    if (handlers.size === 0 || isInternal(kindOf(occurrence))) return
    switch (occurrence.type) {
      case 'members':
        memberEvents.add(occurrence)
        return
      case 'event':
        for (const handler of handlers.values()) if (readsEvents(handler.spec)) handler.notify(occurrence.event)
        return
      case 'query':
        dispatch(occurrence)
        return
      default:
        occurrence satisfies never
    }
  })
  configure(config)

  return {
    follow(from) {
      events = from
      for (const handler of handlers.values()) if (readsEvents(handler.spec)) handler.follow(from)
    },
    replay() {
      for (const handler of handlers.values()) handler.replay()
    },
    configure,
    stats: () => ({
      ...counts,
      handlers: handlers.size,
      running: pool.activeCount,
      queued: [...handlers.values()].reduce((sum, handler) => sum + handler.queued(), 0),
    }),
    async stop() {
      unsubscribe()
      memberEvents.stop()
      for (const handler of handlers.values()) end(handler, false)
      handlers = new Map()
      const killTimer = setTimeout(() => {
        log.warn('killing event handlers that are still running, because the daemon is stopping')
        kill.abort()
      }, STOP_GRACE_MS)
      await Promise.allSettled(ending)
      clearTimeout(killTimer)
    },
  }
}

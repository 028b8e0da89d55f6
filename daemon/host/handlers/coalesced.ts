import { COALESCE, createCoalescer } from '../../../membership/index.ts'
import type { Millis } from '../../../protocol/index.ts'
import type { UserEvent } from '../../cluster/event-bus.ts'

/**
 * Coalesces user events: of several coalescable events with the same name in a short time, only the last is yielded.
 * Unlike in Serf, a non-coalescable event does not overtake the pending events, but flushes them first. As a result,
 * events are yielded in cursor order, and an event is skipped only if a later one superseded it.
 */
export async function* coalesced(events: AsyncIterable<UserEvent>, now: () => Millis): AsyncGenerator<UserEvent> {
  const coalescer = createCoalescer<UserEvent>(event => event.name, COALESCE)
  const iterator = events[Symbol.asyncIterator]()
  try {
    let next = iterator.next()
    for (;;) {
      const result = await within(next, coalescer.nextAt() - now())
      if (result === 'time') {
        yield* coalescer.due(now())
        continue
      }
      if (result.done === true) break
      const event = result.value
      if (event.coalesce) yield* coalescer.add(now(), event)
      else {
        yield* coalescer.flush()
        yield event
      }
      next = iterator.next()
      next.catch(() => undefined) // the next await gets the error
    }
    yield* coalescer.flush()
  } finally {
    // Do not await `return`, which blocks until the next event arrives. The caller closes the event stream by aborting
    // that stream's signal.
    iterator.return?.().catch(() => undefined)
  }
}

/** Resolves with the promise's value, or with 'time' after the timeout. Infinity means no timeout. */
async function within<T>(promise: Promise<T>, milliseconds: number): Promise<T | 'time'> {
  if (milliseconds === Number.POSITIVE_INFINITY) return promise
  let timer: NodeJS.Timeout | undefined
  const time = new Promise<'time'>(resolve => {
    timer = setTimeout(resolve, Math.max(0, milliseconds), 'time')
  })
  try {
    return await Promise.race([promise, time])
  } finally {
    clearTimeout(timer)
  }
}

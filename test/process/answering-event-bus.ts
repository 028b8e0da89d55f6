import { createEventBus as create, type EventBus } from '../../daemon/cluster/event-bus.ts'

/** Replaces daemon/cluster/event-bus.ts, so that the daemon answers `echo` queries with their payload. */
export function createEventBus(onError: (error: unknown) => void): EventBus {
  const bus = create(onError)
  bus.subscribe(event => {
    if (event.type !== 'query' || event.query.name !== 'echo') return
    event.query.respond(event.query.payload).catch(onError)
  })
  return bus
}

import { createEventBus as create, type EventBus } from '../../daemon/cluster/event-bus.ts'

/** Takes the place of daemon/cluster/event-bus.ts in a daemon that answers queries called `echo` with their own payload, as a handler would. */
export function createEventBus(onError: (error: unknown) => void): EventBus {
  const bus = create(onError)
  bus.subscribe(event => {
    if (event.type !== 'query' || event.query.name !== 'echo') return
    event.query.respond(event.query.payload).catch(onError)
  })
  return bus
}

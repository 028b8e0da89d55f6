import { createEventBus as create, type EventBus } from '../../daemon/cluster/event-bus.ts'

/** Takes the place of daemon/cluster/event-bus.ts in a daemon that answers queries called `echo` with their own payload, as a handler would. */
export function createHappenings(onError: (error: unknown) => void): EventBus {
  const happenings = create(onError)
  happenings.subscribe(happening => {
    if (happening.type !== 'query' || happening.query.name !== 'echo') return
    happening.query.respond(happening.query.payload).catch(onError)
  })
  return happenings
}

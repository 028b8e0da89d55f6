import { type MonitorItem, toDocument } from '../../../protocol/index.ts'
import type { BusEvent } from '../../cluster/event-bus.ts'
import type { ServerDeps } from '../deps.ts'
import type { ApiHandlers } from '../http/index.ts'

/** Streams log lines, member events, user events and queries until the caller disconnects. */
export const monitorHandlers = ({ node, cluster }: ServerDeps) =>
  ({
    async 'GET /v1/monitor'({ query }, update, signal) {
      const unsubscribers = [
        node.logTap.listen(query.level, line => void update({ type: 'log', ...line })),
        cluster.eventBus.subscribe(busEvent => void update(toMonitored(busEvent))),
      ]
      if (!signal.aborted) await new Promise(done => signal.addEventListener('abort', done, { once: true }))
      for (const unsubscribe of unsubscribers) unsubscribe()
      return undefined
    },
  }) satisfies Partial<ApiHandlers>

function toMonitored(busEvent: BusEvent): MonitorItem {
  switch (busEvent.type) {
    case 'members':
      return {
        type: 'members',
        event: busEvent.event,
        members: busEvent.members.map(({ id, name, addresses, status, group, zone, tags }) => ({
          id,
          name,
          addrs: addresses,
          status,
          group,
          zone,
          tags: { ...tags },
        })),
      }
    case 'event': {
      const { event } = busEvent
      return { type: 'event', ...event, payload: toDocument(event.payload) }
    }
    case 'query': {
      const { id, ltime, asker, name, payload, deadline } = busEvent.query
      return { type: 'query', id, ltime, asker, name, payload: toDocument(payload), deadline }
    }
    default:
      return busEvent satisfies never
  }
}

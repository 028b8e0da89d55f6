import { type MonitorItem, toDocument } from '../../../protocol/index.ts'
import type { BusEvent } from '../../cluster/event-bus.ts'
import type { ClusterDeps, NodeDeps } from '../deps.ts'
import type { ApiHandlers } from '../http/index.ts'

interface Deps {
  readonly node: Pick<NodeDeps, 'logTap'>
  readonly cluster: Pick<ClusterDeps, 'eventBus'>
}

/** Streams log lines, member events, user events and queries until the caller disconnects. */
export const monitorHandlers = ({ node, cluster }: Deps) =>
  ({
    async 'GET /v1/monitor'({ query }, update, signal) {
      const unsubscribers = [
        node.logTap.listen(query.level, line => void update({ type: 'log', ...line })),
        cluster.eventBus.subscribe(notice => void update(toMonitored(notice))),
      ]
      if (!signal.aborted) await new Promise(done => signal.addEventListener('abort', done, { once: true }))
      for (const unsubscribe of unsubscribers) unsubscribe()
      return undefined
    },
  }) satisfies Partial<ApiHandlers>

function toMonitored(notice: BusEvent): MonitorItem {
  switch (notice.type) {
    case 'members':
      return {
        type: 'members',
        event: notice.event,
        members: notice.members.map(({ id, name, addresses, status, group, zone, tags }) => ({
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
      const { event } = notice
      return { type: 'event', ...event, payload: toDocument(event.payload) }
    }
    case 'query': {
      const { id, ltime, asker, name, payload, deadline } = notice.query
      return { type: 'query', id, ltime, asker, name, payload: toDocument(payload), deadline }
    }
    default:
      return notice satisfies never
  }
}

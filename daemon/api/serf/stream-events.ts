import type { BusEvent } from '../../cluster/event-bus.ts'
import { SERF_LIMITS } from './limits.ts'
import { memberRecord } from './members.ts'

/** One event filter of a `stream` command, such as `member-join`, `user`, `user:deploy`, `query:load` or `*`. */
export interface EventFilter {
  readonly type: string
  /** The name of the user event or query. Undefined matches any. */
  readonly name: string | undefined
}

const TYPES = ['member-join', 'member-leave', 'member-failed', 'member-update', 'member-reap', 'user', 'query', '*']

/**
 * Parses the comma-separated filters of a `stream` command. An empty string matches every event. Returns undefined if
 * any filter is invalid.
 */
export function parseFilters(text: string): readonly EventFilter[] | undefined {
  const parts = (text === '' ? '*' : text).split(',')
  if (parts.length > SERF_LIMITS.filters) return undefined
  const filters = parts.map((part): EventFilter => {
    const [, type, name] = /^(user|query):(.*)$/s.exec(part) ?? []
    return type === undefined ? { type: part, name: undefined } : { type, name: name === '' ? undefined : name }
  })
  return filters.every(({ type }) => TYPES.includes(type)) ? filters : undefined
}

/** Serf reserves this prefix for internal queries, which are not streamed to clients. */
export const INTERNAL_PREFIX = '_serf_'

/** True if a stream with these filters should send the event. */
export function matchesFilters(filters: readonly EventFilter[], busEvent: BusEvent): boolean {
  const [type, name] = nameOf(busEvent)
  if (type === 'query' && name?.startsWith(INTERNAL_PREFIX)) return false
  return filters.some(filter => filter.type === '*' || (filter.type === type && (filter.name ?? name) === name))
}

function nameOf(busEvent: BusEvent): [type: string, name: string | undefined] {
  switch (busEvent.type) {
    case 'members':
      return [`member-${busEvent.event}`, undefined]
    case 'event':
      return ['user', busEvent.event.name]
    case 'query':
      return ['query', busEvent.query.name]
    default:
      return busEvent satisfies never
  }
}

/** Builds the stream record for an event. `idOf` assigns an id to a query, so that the client can respond to it. */
export function recordOf(
  busEvent: BusEvent,
  idOf: (query: Extract<BusEvent, { type: 'query' }>['query']) => number,
): unknown {
  switch (busEvent.type) {
    case 'members':
      return { Event: `member-${busEvent.event}`, Members: busEvent.members.map(memberRecord) }
    case 'event': {
      const { ltime, name, payload, coalesce } = busEvent.event
      return { Event: 'user', LTime: ltime, Name: name, Payload: payload, Coalesce: coalesce }
    }
    case 'query': {
      const { ltime, name, payload } = busEvent.query
      return { Event: 'query', ID: idOf(busEvent.query), LTime: ltime, Name: name, Payload: payload }
    }
    default:
      return busEvent satisfies never
  }
}

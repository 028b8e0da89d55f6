import type { Millis } from '../../../protocol/index.ts'
import type { IncomingQuery } from '../../cluster/event-bus.ts'
import { SERF_LIMITS } from './limits.ts'

/** The incoming queries that were streamed to a client, by the id that it responds with. */
export interface PendingQueries {
  add(query: IncomingQuery, now: Millis): number
  /** Undefined for an unknown query, or after its deadline. */
  find(id: number, now: Millis): IncomingQuery | undefined
}

export function createPendingQueries(): PendingQueries {
  let last = 0
  const queries = new Map<number, IncomingQuery>()
  return {
    add(query, now) {
      for (const [id, { deadline }] of queries) if (deadline <= now) queries.delete(id)
      const [oldest] = queries.keys()
      if (oldest !== undefined && queries.size >= SERF_LIMITS.pending) queries.delete(oldest)
      queries.set(++last, query)
      return last
    },
    find(id, now) {
      const query = queries.get(id)
      return query === undefined || query.deadline <= now ? undefined : query
    },
  }
}

import type { Logger } from 'pino'
import type { Millis } from '../../../protocol/index.ts'
import type { IncomingQuery } from '../../cluster/event-bus.ts'
import type { SerfBackend } from './backend.ts'
import type { Seq } from './codec.ts'
import type { Gate } from './gate.ts'
import { SERF_LIMITS } from './limits.ts'

/** The state of one RPC connection, as commands see it. */
export interface SerfClient {
  readonly backend: SerfBackend
  readonly gate: Gate
  readonly log: Logger
  /** Aborts when the connection closes. */
  readonly signal: AbortSignal
  /** The stop function of each open event stream, by the sequence number of the command that opened it. */
  readonly streams: Map<Seq, () => void>
  monitor: { readonly seq: Seq; readonly end: () => void } | undefined
  /** How many of this client's queries are running. */
  queries: number
  readonly pending: PendingQueries
  /** Sends one stream record. A client that reads too slowly is disconnected. */
  send(seq: Seq, body: unknown): void
}

/** Queries that were streamed to a client and await its response. Each gets an id for the `respond` command. */
export interface PendingQueries {
  add(query: IncomingQuery, now: Millis): number
  /** Looks up a pending query. Returns undefined if the id is unknown or the query's deadline has passed. */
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

import type { Logger } from 'pino'
import type { SerfBackend } from './backend.ts'
import type { Seq } from './codec.ts'
import type { Gate } from './gate.ts'
import type { PendingQueries } from './pending.ts'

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

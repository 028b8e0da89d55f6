import type { MemberSnapshot } from '../../../membership/index.ts'
import type { Coordinate, Millis } from '../../../protocol/index.ts'
import type { BusEvent } from '../../cluster/event-bus.ts'

export interface SerfQuery {
  readonly name: string
  readonly payload: Uint8Array
  /** The names or ids of the nodes to query. If empty, nodes are not filtered by name. */
  readonly nodes: readonly string[]
  /** Tag filters. Each regular expression must match the tag's whole value. */
  readonly tags: Readonly<Record<string, string>>
  readonly ack: boolean
  /** The query timeout. 0 selects a default that grows with the fleet's size. */
  readonly timeoutMs: number
}

export interface SerfAnswer {
  readonly type: 'ack' | 'response'
  /** The name of the answering node. */
  readonly name: string
  readonly payload: Uint8Array
}

export type SerfLogLevel = 'trace' | 'debug' | 'info' | 'warn' | 'error'

export interface SerfLogLine {
  readonly at: Millis
  readonly level: SerfLogLevel | 'fatal'
  readonly message: string
}

/**
 * What the RPC server needs from the daemon. Methods throw `FleetError`, whose message the client displays. Listeners
 * are called synchronously and in order; subscribing returns the function that unsubscribes.
 */
export interface SerfBackend {
  now(): Millis
  members(): readonly MemberSnapshot[]
  /** Joins through member addresses or invite tokens. Returns how many members were reached, and throws if none was. */
  join(addresses: readonly string[], signal: AbortSignal): Promise<number>
  /** Replays the user events that were sent before this node joined. Handlers and listeners get them asynchronously. */
  replay(): void
  /** Leaves the fleet gracefully. */
  leave(): Promise<void>
  /** Stops the daemon. Responses that were already sent still reach their clients. */
  stop(): void
  forceLeave(node: string, prune: boolean): Promise<void>
  /** Sets and removes this node's tags. A tag that is in both arguments ends up set. */
  changeTags(set: Readonly<Record<string, string>>, remove: readonly string[]): Promise<void>
  fire(event: { name: string; payload: Uint8Array; coalesce: boolean }): Promise<void>
  /**
   * Runs a query and resolves when it ends. For an invalid query, the promise must reject within the current turn of
   * the event loop, so that the error can go into the command's reply.
   */
  query(query: SerfQuery, on: (answer: SerfAnswer) => void, signal: AbortSignal): Promise<void>
  /** Looks up a node by name or id. Undefined if it is unknown or has no coordinate yet. */
  coordinate(node: string): Coordinate | undefined
  listen(listener: (event: BusEvent) => void): () => void
  /** Subscribes to the daemon's log at this level and above. */
  logs(level: SerfLogLevel, listener: (line: SerfLogLine) => void): () => void
  /** The output of `serf info`, by section. */
  stats(): Readonly<Record<string, Readonly<Record<string, string>>>>
}

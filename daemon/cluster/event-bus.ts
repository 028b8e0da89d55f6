import type { MemberSnapshot } from '../../membership/index.ts'
import type { Millis, NodeId } from '../../protocol/index.ts'

/** Serf's member event types. `reap` means that a long-gone member was removed from the member list. */
export type MembersEvent = 'join' | 'leave' | 'failed' | 'update' | 'reap'

/** A user event as delivered on this node. */
export interface UserEvent {
  /** Position in this node's delivery order. It keeps increasing across restarts. */
  readonly cursor: number
  readonly author: NodeId
  /** The author's sequence number, from 1. Author and seq together identify the event. */
  readonly seq: number
  /** Lamport time. */
  readonly ltime: number
  readonly name: string
  readonly payload: Uint8Array
  readonly coalesce: boolean
  /** When the event was fired, by the wall clock of the node that fired it. */
  readonly at: Millis
}

/** A received query whose filters match this node. */
export interface IncomingQuery {
  readonly id: string
  readonly ltime: number
  readonly asker: NodeId
  readonly name: string
  readonly payload: Uint8Array
  /** When the asker stops waiting for responses. */
  readonly deadline: Millis
  /**
   * Sends this node's response to the query. Throws `conflict` if the node has already responded, `timeout` after the
   * deadline, and `too-large` if the payload exceeds LIMITS.queryResponse.
   */
  respond(payload: Uint8Array): Promise<void>
}

/** What event handlers, Serf RPC clients and `fleetctl monitor` receive. */
export type BusEvent =
  | { readonly type: 'members'; readonly event: MembersEvent; readonly members: readonly MemberSnapshot[] }
  | { readonly type: 'event'; readonly event: UserEvent }
  | { readonly type: 'query'; readonly query: IncomingQuery }

/**
 * Calls every listener synchronously and in order. A listener that throws affects neither the publisher nor other
 * listeners.
 */
export interface EventBus {
  publish(event: BusEvent): void
  /** Returns a function that unsubscribes. */
  subscribe(listener: (event: BusEvent) => void): () => void
}

export function createEventBus(onError: (error: unknown) => void): EventBus {
  const listeners = new Set<(event: BusEvent) => void>()
  return {
    publish(event) {
      for (const listener of listeners) {
        try {
          listener(event)
        } catch (error) {
          onError(error)
        }
      }
    },
    subscribe(listener) {
      const mine = (event: BusEvent): void => listener(event)
      listeners.add(mine)
      return () => void listeners.delete(mine)
    },
  }
}

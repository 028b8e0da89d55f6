import type { FleetEvent, Millis, NodeId, Random, Statement, StatementKind } from '../../protocol/index.ts'
import type { MeteredLinks } from '../metered.ts'
import type { BufferBounds, BufferedEvent, Delivered } from './buffer.ts'
import type { OrderState } from './order.ts'

/** The state machine's persistent state, apart from the buffered events. */
export interface EventsState extends OrderState {
  /** The cursor of the newest event. */
  readonly cursor: number
  /** True while a new node has not yet learned from a neighbour which events were sent before it joined. */
  readonly fresh: boolean
}

export const NO_EVENTS: EventsState = { floors: [], frontier: [], clock: 0, cursor: 0, fresh: true }

export interface EventsMachineInit {
  readonly self: NodeId
  readonly random: Random
  readonly now: Millis
  readonly state: EventsState
  /** The buffered events from the journal, in order. */
  readonly kept: readonly BufferedEvent[]
  readonly bounds?: BufferBounds
  readonly sign: (kind: StatementKind<FleetEvent>, body: FleetEvent) => Statement<FleetEvent>
  /** Verifies an event from a neighbour; undefined if it is invalid. Must be pure. */
  readonly open: (bytes: Uint8Array) => Statement<FleetEvent> | undefined
  /** True for a current or former member. */
  readonly knows: (node: NodeId) => boolean
  /** By default, no link is metered. */
  readonly metered?: MeteredLinks | undefined
}

export type EventsInput =
  | { readonly type: 'wake' }
  /** This node founded the fleet, so there is no history to learn. */
  | { readonly type: 'founder' }
  /** A link to a neighbour is up. This input may be repeated for the same link. */
  | { readonly type: 'linkUp'; readonly peer: NodeId }
  | { readonly type: 'linkDown'; readonly peer: NodeId }
  | { readonly type: 'frame'; readonly peer: NodeId; readonly frame: Uint8Array }
  /** An event that `peer` forwarded by gossip. */
  | { readonly type: 'gossip'; readonly event: Statement<FleetEvent>; readonly peer: NodeId }
  | { readonly type: 'fire'; readonly name: string; readonly payload: Uint8Array; readonly coalesce: boolean }
  | { readonly type: 'revoked'; readonly node: NodeId }

/**
 * The event machine's outputs. `deliver`, `lost` and `settled` change persistent state: write them to disk, in order,
 * before passing any event on.
 */
export type EventsEffect =
  /** Requests the next `wake`, replacing any earlier request. Emitted only when the requested time changes. */
  | { readonly type: 'wakeAt'; readonly at: Millis }
  | { readonly type: 'send'; readonly peer: NodeId; readonly frame: Uint8Array }
  /**
   * Delivers an event, or only keeps it for replay if `event.told` is false. If this node fired the event, the caller
   * must gossip it once it is on disk.
   */
  | { readonly type: 'deliver'; readonly event: Delivered }
  /** This inclusive range of events will never be delivered on this node. */
  | { readonly type: 'lost'; readonly node: NodeId; readonly from: number; readonly to: number }
  /**
   * Event `seq` of `node` is being delivered without its dependency, event `at` of node `cause`. No neighbour has the
   * dependency, and it may not exist.
   */
  | {
      readonly type: 'without'
      readonly node: NodeId
      readonly seq: number
      readonly cause: NodeId
      readonly at: number
    }
  /** This node has learned the event history. `floors` has each author's last seq in that history. */
  | { readonly type: 'settled'; readonly floors: readonly (readonly [NodeId, number])[] }
  | { readonly type: 'misbehaved'; readonly peer: NodeId; readonly reason: string }

/** The effects that must be written to the journal. */
export type JournaledEffect = Extract<EventsEffect, { type: 'deliver' | 'lost' | 'settled' }>

/**
 * The classification of a gossiped event. `excess` means that the author is over its rate limit or not known yet, so
 * anti-entropy fetches the event later.
 */
export type EventVerdict = 'news' | 'known' | 'excess'

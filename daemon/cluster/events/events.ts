import { join } from 'node:path'
import type { Logger } from 'pino'
import {
  type BufferedEvent,
  createEvents as createMachine,
  type Delivered,
  type EventsEffect,
  type EventsInput,
  type MeteredLinks,
} from '../../../membership/index.ts'
import {
  EVENT,
  type FleetEvent,
  type Millis,
  type NodeId,
  open,
  openEvent,
  type Random,
  type Statement,
  toFleetError,
} from '../../../protocol/index.ts'
import type { DamageLog } from '../../base/state/index.ts'
import { createWakeTimer, type WakeTimer } from '../../base/wake-timer.ts'
import { encodeEvents } from '../../network/gossip/events-topic.ts'
import type { GossipVerdict, Network, NetworkEvents } from '../../network/index.ts'
import type { EventBus, UserEvent } from '../event-bus.ts'
import { verdictOf } from '../incoming.ts'
import type { Trust } from '../trust/index.ts'
import { openJournal } from './journal.ts'
import { createJournalWriter, type JournalWriter } from './journal-writer.ts'
import { createEventOutbox, type NewEvent } from './outbox.ts'
import { history, type ReplayOptions, type ReplaySource, replay } from './replay.ts'

/** User events on this node. */
export interface Events {
  /**
   * Resolves once the event is durable on this node and published. Waits while this node is over its rate limit. Throws
   * `bad-input` for an invalid name, `too-large`, `unavailable` if too many events are queued, or a disk error.
   */
  fire(event: NewEvent): Promise<UserEvent>
  /**
   * Yields the events after `cursor` in order, or all buffered events if there is no cursor. With `follow`, keeps
   * yielding new events. Events are not queued for a slow reader: if the reader's next event has been evicted from the
   * buffer, this throws `not-found` instead of skipping the event.
   */
  since(cursor: number | undefined, options: ReplayOptions, signal: AbortSignal): AsyncIterable<UserEvent>
  /** Yields the buffered events from before this node joined, after waiting until peers have supplied them. */
  history(signal: AbortSignal): AsyncIterable<UserEvent>
  /** The Lamport time of the newest known event. */
  ltime(): number
  /** Stops accepting a revoked node's events, and stops waiting for any that are missing. */
  revoked(node: NodeId): void
  /** Waits for pending journal writes. */
  close(): Promise<void>
  /** Handlers for network events. */
  readonly network: Pick<NetworkEvents, 'linkUp' | 'frame'> & { linkDown(peer: NodeId): void }
  gossip(message: Uint8Array, from: NodeId): GossipVerdict
}

export interface EventsInit {
  readonly network: Network
  readonly trust: Trust
  readonly bus: EventBus
  /** True for a current or former member. */
  readonly knows: (node: NodeId) => boolean
  readonly metered?: MeteredLinks
  /** This node founded the fleet and has not met another member yet. */
  readonly isFounder: boolean
  /** The data directory. */
  readonly directory: string
  readonly damage?: DamageLog
  readonly now: () => Millis
  readonly random: Random
  readonly log: Logger
}

/**
 * Connects the events state machine to the network and the disk. Events are journaled before local delivery, so that a
 * crash neither repeats nor loses an event. This node's own events are also fsynced before they are sent to peers.
 */
export async function createEvents(init: EventsInit): Promise<Events> {
  const { network, trust, now, log } = init
  const stopping = new AbortController()
  const journal = await openJournal(join(init.directory, 'events'), trust.demand().fleet, network.self, init.damage)
  const listeners = new Set<() => void>()
  const timer = createWakeTimer(now, () => input({ type: 'wake' }))
  let durable = journal.state.cursor
  /** Caches new events by cursor for one event loop iteration, so that waiting readers need not verify them again. */
  const justWritten = new Map<number, UserEvent>()

  const verify = (bytes: Uint8Array) => {
    try {
      return openEvent(trust.demand(), bytes)
    } catch (error) {
      log.debug({ reason: toFleetError(error).message }, 'dropped an event that failed verification')
      return undefined
    }
  }
  const machine = createMachine({
    self: network.self,
    random: init.random,
    now: now(),
    state: journal.state,
    kept: journal.kept,
    sign: trust.sign,
    open: verify,
    knows: init.knows,
    metered: init.metered,
  })

  let hasHistory = !machine.state().fresh

  const input = (next: EventsInput): void => {
    if (!stopping.signal.aborted) for (const effect of machine.step(now(), next)) perform(effect, timer, writer, init)
  }

  const writer: JournalWriter = createJournalWriter({
    journal,
    machine,
    self: network.self,
    signal: stopping.signal,
    log,
    onWritten(batch) {
      for (const item of batch) {
        if (item.type === 'deliver') announce(item.event)
        if (item.type === 'settled') hasHistory = true
      }
      for (const listener of [...listeners]) listener()
      setImmediate(() => justWritten.clear())
    },
    onError: error => outbox.writeFailed(error),
  })
  const announce = ({ cursor, statement, told }: Delivered): void => {
    durable = cursor
    const { body } = statement
    const event = viewOf(cursor, statement)
    justWritten.set(cursor, event)
    if (body.node === network.self && told) {
      network.publish('events', encodeEvents('event', statement.bytes))
      outbox.written(event)
    }
    if (told) init.bus.publish({ type: 'event', event })
  }

  const view = ({ cursor, bytes }: BufferedEvent): UserEvent =>
    justWritten.get(cursor) ?? viewOf(cursor, open(EVENT, trust.demand().fleet, bytes))

  const source: ReplaySource = {
    buffer: machine.buffer,
    durable: () => durable,
    hasHistory: () => hasHistory,
    listeners,
    view,
  }

  const outbox = createEventOutbox({
    machine,
    writer,
    input,
    hasLostSequence: () => journal.wasReset && !init.isFounder && machine.state().fresh && network.links().length === 0,
    now,
    signal: stopping.signal,
  })

  input({ type: init.isFounder ? 'founder' : 'wake' })

  return {
    fire: outbox.fire,
    since: (cursor, options, signal) => replay(source, cursor, options, signal),
    history: signal => history(source, signal),
    ltime: () => machine.ltime(),
    revoked: node => input({ type: 'revoked', node }),
    async close() {
      stopping.abort()
      timer.cancel()
      await writer.finish()
      outbox.close()
      for (const listener of [...listeners]) listener()
      await journal.close()
    },
    network: {
      linkUp: peer => input({ type: 'linkUp', peer }),
      linkDown: peer => input({ type: 'linkDown', peer }),
      frame(peer, frame) {
        if (!writer.isBacklogged()) input({ type: 'frame', peer, frame })
      },
    },
    gossip(message, from) {
      if (writer.isBacklogged()) return 'ignore'
      try {
        const event = openEvent(trust.demand(), message)
        const verdict = machine.classify(now(), event.body, from)
        if (verdict === 'news') input({ type: 'gossip', event, peer: from })
        else if (verdict === 'excess') input({ type: 'wake' })
        return verdict === 'news' ? 'accept' : 'ignore'
      } catch (error) {
        return verdictOf(error)
      }
    },
  }
}

function perform(effect: EventsEffect, timer: WakeTimer, writer: JournalWriter, { network, log }: EventsInit): void {
  switch (effect.type) {
    case 'wakeAt':
      timer.set(effect.at)
      return
    case 'send':
      network.send(effect.peer, effect.frame)
      return
    case 'misbehaved':
      log.warn({ peer: effect.peer }, `disconnecting peer ${effect.peer} after an invalid frame: ${effect.reason}`)
      network.disconnect(effect.peer)
      return
    case 'lost':
      log.warn(
        { node: effect.node, from: effect.from, to: effect.to },
        `skipping events ${effect.from} to ${effect.to} from node ${effect.node}: no peer could supply them`,
      )
      return writer.append(effect)
    case 'without':
      log.warn(
        { node: effect.node, seq: effect.seq, cause: effect.cause, at: effect.at },
        `delivering event ${effect.seq} from node ${effect.node} although an earlier event is missing: no peer could supply event ${effect.at} from node ${effect.cause}`,
      )
      return
    case 'deliver':
    case 'settled':
      return writer.append(effect)
    default:
      return effect satisfies never
  }
}

function viewOf(cursor: number, statement: Statement<FleetEvent>): UserEvent {
  const { node, seq, ltime, name, payload, coalesce } = statement.body
  return { cursor, author: node, seq, ltime, name, payload, coalesce, at: statement.clock }
}

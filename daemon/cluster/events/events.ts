import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import type { Logger } from 'pino'
import {
  type BufferedEvent,
  createEventRateLimiter,
  createEvents as createMachine,
  type Delivered,
  type EventsEffect,
  type EventsInput,
  type EventsMachine,
  type JournaledEffect,
} from '../../../membership/index.ts'
import {
  EVENT,
  eventName,
  FleetError,
  type FleetEvent,
  LIMITS,
  type Millis,
  type NodeId,
  open,
  openEvent,
  type Random,
  type Statement,
  toFleetError,
} from '../../../protocol/index.ts'
import { createSerialQueue } from '../../base/serial-queue.ts'
import type { DamageLog } from '../../base/state/index.ts'
import { createWakeTimer } from '../../base/wake-timer.ts'
import { encodeEvents } from '../../network/events-topic.ts'
import type { GossipVerdict, Network, NetworkEvents } from '../../network/index.ts'
import type { EventBus, UserEvent } from '../event-bus.ts'
import { verdictOf } from '../incoming.ts'
import type { Trust } from '../trust/index.ts'
import { openJournal } from './journal.ts'
import { history, type ReplayOptions, type ReplaySource, replay } from './replay.ts'

/** The fraction of the per-author rate limit that this node uses, to stay below what its peers accept. */
const OWN_SHARE = 0.9
/** Limit on events waiting to be fired. */
const MAX_QUEUED = 4_096
/** How often a pending `fire` on a new node checks whether the event history has been learned. */
const HISTORY_POLL_MS = 20
/** Delay before retrying a failed journal write. */
const RETRY_MS = 1_000
/** How long other nodes' events may wait for an fsync. After a power cut, those may be delivered again. */
const FSYNC_DELAY_MS = 1_000
/** With more unwritten bytes than this, incoming events are dropped. Anti-entropy fetches them later. */
const MAX_BACKLOG_BYTES = 16 * 1024 * 1024

export interface NewEvent {
  readonly name: string
  readonly payload: Uint8Array
  readonly coalesce: boolean
}

/** User events on this node. */
export interface Events {
  /**
   * Resolves once the event is durable on this node and published. Waits while this node is over its rate limit. Throws
   * `bad-input` for an invalid name, `too-large`, `unavailable` if too many events are queued, or a disk error.
   */
  fire(event: NewEvent): Promise<UserEvent>
  /**
   * Yields the events after `cursor` (all buffered events if undefined) in order, then with `follow` new ones. Never
   * skips: throws `not-found` if the next event has been evicted. Nothing is queued for a slow reader.
   */
  since(cursor: number | undefined, options: ReplayOptions, signal: AbortSignal): AsyncIterable<UserEvent>
  /** Yields the buffered events from before this node joined, once it has learned them. */
  history(signal: AbortSignal): AsyncIterable<UserEvent>
  /** The Lamport time of the newest known event. */
  ltime(): number
  stats(): ReturnType<EventsMachine['stats']>
  /** Stops accepting and waiting for a revoked node's events. */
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
 * Runs the events machine on the network and the disk. Events are journaled before they are announced, so that a crash
 * neither repeats nor loses one. This node's own events are fsynced before they are published.
 */
export async function createEvents(init: EventsInit): Promise<Events> {
  const { network, trust, now, log } = init
  const stopping = new AbortController()
  const journal = await openJournal(join(init.directory, 'events'), trust.demand().fleet, network.self, init.damage)
  const pace = createEventRateLimiter(OWN_SHARE)
  const fired = new Map<number, { done: (event: UserEvent) => void; fail: (error: FleetError) => void }>()
  const listeners = new Set<() => void>()
  const timer = createWakeTimer(now, () => input({ type: 'wake' }))
  let syncing: NodeJS.Timeout | undefined
  let unwritten: JournaledEffect[] = []
  let backlog = 0
  let writing: Promise<void> | undefined
  let failure: FleetError | undefined
  let durable = journal.state.cursor
  let queued = 0
  const inTurn = createSerialQueue()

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
  })

  let hasHistory = !machine.state().fresh

  const input = (next: EventsInput): void => {
    if (!stopping.signal.aborted) for (const effect of machine.step(now(), next)) perform(effect)
  }
  const perform = (effect: EventsEffect): void => {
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
        return remember(effect)
      case 'without':
        log.warn(
          { node: effect.node, seq: effect.seq, cause: effect.cause, at: effect.at },
          `delivering event ${effect.seq} from node ${effect.node} without its predecessor, event ${effect.at} from node ${effect.cause}: no peer could supply it`,
        )
        return
      case 'deliver':
      case 'settled':
        return remember(effect)
      default:
        return effect satisfies never
    }
  }

  // ---- journal ----

  const sizeOf = (item: JournaledEffect): number =>
    item.type === 'deliver' ? item.event.statement.bytes.byteLength : 64
  const remember = (item: JournaledEffect): void => {
    unwritten.push(item)
    backlog += sizeOf(item)
    writing ??= write().finally(() => {
      writing = undefined
    })
  }
  /** Drains the write queue. Everything queued in one tick, or during the previous write, forms one batch. */
  const write = async (): Promise<void> => {
    await Promise.resolve()
    while (unwritten.length > 0) {
      const batch = unwritten
      // Snapshot in the same tick as the batch is taken, so that it is exactly the state after this batch.
      const state = journal.full() ? machine.state() : undefined
      unwritten = []
      try {
        await journal.append(batch, { sync: batch.some(isOwn) })
        syncSoon()
        failure = undefined
      } catch (error) {
        unwritten = [...batch, ...unwritten]
        onWriteError(toFleetError(error))
        if (stopping.signal.aborted) return
        await sleep(RETRY_MS, undefined, { signal: stopping.signal }).catch(() => undefined)
        continue
      }
      for (const item of batch) {
        backlog -= sizeOf(item)
        if (item.type === 'deliver') announce(item.event)
        if (item.type === 'settled') hasHistory = true
      }
      for (const listener of [...listeners]) listener()
      if (state !== undefined)
        await journal
          .roll(state, machine.buffer.oldest())
          .catch(error => log.error({ err: error }, 'failed to start a new event journal segment'))
    }
  }
  /**
   * Records that need an fsync: a published seq must never be reused, while other nodes' events can be fetched again.
   */
  const isOwn = (item: JournaledEffect): boolean =>
    item.type === 'settled' || (item.type === 'deliver' && item.event.statement.body.node === network.self)
  const syncSoon = (): void => {
    syncing ??= setTimeout(() => {
      syncing = undefined
      journal.sync().catch(error => {
        log.error({ err: error }, 'failed to fsync the event journal; retrying')
        if (!stopping.signal.aborted) syncSoon()
      })
    }, FSYNC_DELAY_MS)
  }
  const onWriteError = (error: FleetError): void => {
    if (failure === undefined)
      log.error({ err: error }, 'failed to write the event journal; events are delayed until a retry succeeds')
    failure = error
    for (const { fail } of fired.values())
      fail(
        new FleetError(
          error.code,
          `failed to write the event to disk; it is queued and will be sent once the write succeeds, so do not fire it again: ${error.message}`,
          { cause: error },
        ),
      )
    fired.clear()
  }
  const announce = ({ cursor, statement, told }: Delivered): void => {
    durable = cursor
    const { body } = statement
    const event = viewOf(cursor, statement)
    if (body.node === network.self && told) {
      network.publish('events', encodeEvents('event', statement.bytes))
      fired.get(body.seq)?.done(event)
      fired.delete(body.seq)
    }
    if (told) init.bus.publish({ type: 'event', event })
  }

  const view = ({ cursor, bytes }: BufferedEvent): UserEvent => viewOf(cursor, open(EVENT, trust.demand().fleet, bytes))

  const source: ReplaySource = {
    buffer: machine.buffer,
    durable: () => durable,
    hasHistory: () => hasHistory,
    listeners,
    view,
  }

  // ---- firing events ----

  const assertCanFire = ({ name, payload }: NewEvent): void => {
    if (!eventName.safeParse(name).success)
      throw new FleetError(
        'bad-input',
        `invalid event name ${JSON.stringify(name.slice(0, 80))}: use 1 to ${LIMITS.eventName} characters and no control characters`,
      )
    if (payload.byteLength > LIMITS.eventPayload)
      throw new FleetError(
        'too-large',
        `the payload of event ${name} is ${payload.byteLength} bytes, over the limit of ${LIMITS.eventPayload}; publish the data as an image, or send a reference to it`,
      )
    // Peers would drop an event with a sequence number that they have seen.
    if (journal.wasReset && !init.isFounder && machine.state().fresh && network.links().length === 0)
      throw new FleetError(
        'unavailable',
        'cannot fire the event: this node has lost its event journal and has not reached a member yet; try again, or fire it on another host',
      )
    if (queued >= MAX_QUEUED)
      throw new FleetError(
        'unavailable',
        `cannot fire the event: ${queued} events are already queued by this node's rate limit; fire events more slowly`,
      )
  }
  /** Waits for the rate limit, then assigns a seq and fires. `written` settles with the journal write. */
  const number = async (event: NewEvent): Promise<{ written: Promise<UserEvent> }> => {
    for (;;) {
      if (stopping.signal.aborted) throw stopped()
      if (failure !== undefined) throw failure
      if (!machine.isSettled()) {
        await sleep(HISTORY_POLL_MS, undefined, { signal: stopping.signal }).catch(() => undefined)
        continue
      }
      if (pace.take(now(), event.payload.byteLength)) break
      const wait = Math.max(1, pace.readyAt(now(), event.payload.byteLength) - now())
      await sleep(wait, undefined, { signal: stopping.signal }).catch(() => undefined)
    }
    const seq = machine.nextSeq()
    const written = new Promise<UserEvent>((done, fail) => fired.set(seq, { done, fail }))
    input({ type: 'fire', ...event })
    return { written }
  }

  input({ type: init.isFounder ? 'founder' : 'wake' })

  return {
    async fire(event) {
      assertCanFire(event)
      queued += 1
      const mine = inTurn(() => number(event))
      try {
        return await (await mine).written
      } finally {
        queued -= 1
      }
    },
    since: (cursor, options, signal) => replay(source, cursor, options, signal),
    history: signal => history(source, signal),
    ltime: () => machine.ltime(),
    stats: () => machine.stats(),
    revoked: node => input({ type: 'revoked', node }),
    async close() {
      stopping.abort()
      timer.cancel()
      await writing
      clearTimeout(syncing)
      for (const { fail } of fired.values()) fail(stopped())
      for (const listener of [...listeners]) listener()
      await journal.close()
    },
    network: {
      linkUp: peer => input({ type: 'linkUp', peer }),
      linkDown: peer => input({ type: 'linkDown', peer }),
      frame(peer, frame) {
        if (backlog <= MAX_BACKLOG_BYTES) input({ type: 'frame', peer, frame })
      },
    },
    gossip(message, from) {
      if (backlog > MAX_BACKLOG_BYTES) return 'ignore'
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

const stopped = (): FleetError => new FleetError('unavailable', 'the event was not fired: the daemon is shutting down')

function viewOf(cursor: number, statement: Statement<FleetEvent>): UserEvent {
  const { node, seq, ltime, name, payload, coalesce } = statement.body
  return { cursor, author: node, seq, ltime, name, payload, coalesce, at: statement.clock }
}

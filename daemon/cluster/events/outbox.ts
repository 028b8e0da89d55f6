import { setTimeout as sleep } from 'node:timers/promises'
import { createEventRateLimiter, type EventsInput, type EventsMachine } from '../../../membership/index.ts'
import { eventName, FleetError, LIMITS, type Millis } from '../../../protocol/index.ts'
import { createSerialQueue } from '../../base/serial-queue.ts'
import type { UserEvent } from '../event-bus.ts'
import type { JournalWriter } from './journal-writer.ts'

/** The fraction of the per-node event rate limit that this node uses, to stay below what its peers accept. */
const OWN_SHARE = 0.9
/** The maximum number of events waiting to be fired. */
const MAX_QUEUED = 4_096
/** A new node sends no events until it has learned the fleet's past events. A waiting `fire` call checks this often. */
const HISTORY_POLL_MS = 20
export interface NewEvent {
  readonly name: string
  readonly payload: Uint8Array
  readonly coalesce: boolean
}

/** Tracks this node's own events from the call to `fire` until they are on disk. */
export interface EventOutbox {
  fire(event: NewEvent): Promise<UserEvent>
  written(event: UserEvent): void
  writeFailed(error: FleetError): void
  /** Rejects the events that are still unwritten. */
  close(): void
}

interface EventOutboxInit {
  readonly machine: Pick<EventsMachine, 'isSettled' | 'nextSeq'>
  readonly writer: Pick<JournalWriter, 'failure'>
  readonly input: (input: EventsInput) => void
  /** Whether this node's last sequence number is unknown: the journal was reset, and no peer can supply the number. */
  readonly hasLostSequence: () => boolean
  readonly now: () => Millis
  readonly signal: AbortSignal
}

export function createEventOutbox(init: EventOutboxInit): EventOutbox {
  const { machine, writer, input, now, signal } = init
  const throttle = createEventRateLimiter(OWN_SHARE)
  const fired = new Map<number, { done: (event: UserEvent) => void; fail: (error: FleetError) => void }>()
  let queued = 0
  const inTurn = createSerialQueue()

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
    // If the sequence number was lost, refuse to fire. A guess could reuse a number, and peers would drop the event.
    if (init.hasLostSequence())
      throw new FleetError(
        'unavailable',
        'cannot fire the event: this node lost its event journal, and must first reach another member to recover its event sequence number; try again, or fire the event on another host',
      )
    if (queued >= MAX_QUEUED)
      throw new FleetError(
        'unavailable',
        `cannot fire the event: ${queued} events are already queued by this node's rate limit; fire events more slowly`,
      )
  }
  /** Waits for the rate limit, then numbers and fires the event. `written` resolves once the event is journaled. */
  const submit = async (event: NewEvent): Promise<{ written: Promise<UserEvent> }> => {
    for (;;) {
      if (signal.aborted) throw stopped()
      const failure = writer.failure()
      if (failure !== undefined) throw failure
      if (!machine.isSettled()) {
        await sleep(HISTORY_POLL_MS, undefined, { signal }).catch(() => undefined)
        continue
      }
      if (throttle.take(now(), event.payload.byteLength)) break
      const wait = Math.max(1, throttle.readyAt(now(), event.payload.byteLength) - now())
      await sleep(wait, undefined, { signal }).catch(() => undefined)
    }
    const seq = machine.nextSeq()
    const written = new Promise<UserEvent>((done, fail) => fired.set(seq, { done, fail }))
    input({ type: 'fire', ...event })
    return { written }
  }

  return {
    async fire(event) {
      assertCanFire(event)
      queued += 1
      const mine = inTurn(() => submit(event))
      try {
        return await (await mine).written
      } finally {
        queued -= 1
      }
    },
    written(event) {
      fired.get(event.seq)?.done(event)
      fired.delete(event.seq)
    },
    writeFailed(error) {
      for (const { fail } of fired.values())
        fail(
          new FleetError(
            error.code,
            `failed to write the event to disk; it is queued and will be sent once the write succeeds, so do not fire it again: ${error.message}`,
            { cause: error },
          ),
        )
      fired.clear()
    },
    close() {
      for (const { fail } of fired.values()) fail(stopped())
    },
  }
}

const stopped = (): FleetError => new FleetError('unavailable', 'the event was not fired: the daemon is shutting down')

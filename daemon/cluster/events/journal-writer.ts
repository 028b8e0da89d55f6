import { setTimeout as sleep } from 'node:timers/promises'
import type { Logger } from 'pino'
import type { EventsMachine, JournaledEffect } from '../../../membership/index.ts'
import { type FleetError, type NodeId, toFleetError } from '../../../protocol/index.ts'
import type { Journal } from './journal.ts'

/** Delay before retrying a failed journal write. */
const RETRY_MS = 1_000
/** How long other nodes' events may wait for an fsync. After a power cut, unsynced events may be delivered again. */
const FSYNC_DELAY_MS = 1_000
/** Incoming events are dropped while more than this many bytes await writing. Anti-entropy fetches them later. */
const MAX_BACKLOG_BYTES = 16 * 1024 * 1024

export interface JournalWriter {
  append(item: JournaledEffect): void
  isBacklogged(): boolean
  /** The error of the last write, until a retry succeeds. */
  failure(): FleetError | undefined
  /** Waits for pending writes. Call it after the signal is aborted. */
  finish(): Promise<void>
}

interface JournalWriterInit {
  readonly journal: Journal
  readonly machine: Pick<EventsMachine, 'state' | 'buffer'>
  readonly self: NodeId
  readonly signal: AbortSignal
  readonly log: Logger
  onWritten(batch: readonly JournaledEffect[]): void
  onError(error: FleetError): void
}

/** Writes to the journal in order and in batches, and retries a batch until it is written. */
export function createJournalWriter(init: JournalWriterInit): JournalWriter {
  const { journal, machine, signal, log } = init
  let syncing: NodeJS.Timeout | undefined
  let unwritten: JournaledEffect[] = []
  let backlog = 0
  let writing: Promise<void> | undefined
  let failure: FleetError | undefined

  const sizeOf = (item: JournaledEffect): number =>
    item.type === 'deliver' ? item.event.statement.bytes.byteLength : 64
  const append = (item: JournaledEffect): void => {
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
      // Take the snapshot and the batch in the same tick, so that the snapshot is exactly the state after this batch.
      const state = journal.full() ? machine.state() : undefined
      unwritten = []
      try {
        await journal.append(batch, { sync: batch.some(isOwn) })
        syncSoon()
        failure = undefined
      } catch (error) {
        unwritten = [...batch, ...unwritten]
        onWriteError(toFleetError(error))
        if (signal.aborted) return
        await sleep(RETRY_MS, undefined, { signal }).catch(() => undefined)
        continue
      }
      for (const item of batch) backlog -= sizeOf(item)
      init.onWritten(batch)
      if (state !== undefined)
        await journal
          .roll(state, machine.buffer.oldest())
          .catch(error => log.error({ err: error }, 'failed to start a new event journal segment'))
    }
  }
  /**
   * True for records about this node's own events. They need an immediate fsync, because the node must never reuse a
   * published sequence number. Other nodes' events can wait, because they can be fetched again.
   */
  const isOwn = (item: JournaledEffect): boolean =>
    item.type === 'settled' || (item.type === 'deliver' && item.event.statement.body.node === init.self)
  const syncSoon = (): void => {
    syncing ??= setTimeout(() => {
      syncing = undefined
      journal.sync().catch(error => {
        log.error({ err: error }, 'failed to fsync the event journal; retrying')
        if (!signal.aborted) syncSoon()
      })
    }, FSYNC_DELAY_MS)
  }
  const onWriteError = (error: FleetError): void => {
    if (failure === undefined)
      log.error({ err: error }, 'failed to write the event journal; events are delayed until a retry succeeds')
    failure = error
    init.onError(error)
  }

  return {
    append,
    isBacklogged: () => backlog > MAX_BACKLOG_BYTES,
    failure: () => failure,
    async finish() {
      await writing
      clearTimeout(syncing)
    },
  }
}

import type { BufferedEvent, EventsMachine } from '../../../membership/index.ts'
import { FleetError } from '../../../protocol/index.ts'
import { untilCalled } from '../../base/time-limit.ts'
import type { UserEvent } from '../event-bus.ts'

const BATCH_EVENTS = 64

export interface ReplaySource {
  readonly buffer: EventsMachine['buffer']
  /** The cursor of the newest event on disk. Later events may get different cursors after a crash. */
  durable(): number
  /** Whether the events from before this node joined have been written to disk. */
  hasHistory(): boolean
  /** Called when there may be new events. */
  readonly listeners: Set<() => void>
  view(kept: BufferedEvent): UserEvent
}

export interface ReplayOptions {
  /** Wait for new events after the last one. */
  readonly follow: boolean
  /** Skip events from before this node joined or reset its journal. */
  readonly news?: boolean
}

/**
 * Yields the events after a cursor, straight from the event buffer. Throws if the reader is so slow that its next event
 * has been evicted.
 */
export async function* replay(
  source: ReplaySource,
  cursor: number | undefined,
  { follow, news = false }: ReplayOptions,
  signal: AbortSignal,
): AsyncGenerator<UserEvent> {
  const { buffer } = source
  if (cursor !== undefined && cursor > source.durable())
    throw new FleetError(
      'bad-input',
      `cannot read events after cursor ${cursor}: this node's newest event has cursor ${source.durable()}; cursors differ between nodes, so use one from this node`,
      { detail: { cursor, newest: source.durable() } },
    )
  let at = cursor ?? buffer.oldest() - 1
  while (!signal.aborted) {
    if (at + 1 < buffer.oldest()) throw forgotten(at, buffer.oldest())
    const next = buffer.after(at, BATCH_EVENTS).filter(kept => kept.cursor <= source.durable())
    for (const kept of next) {
      if (signal.aborted) return
      if (kept.told || !news) yield source.view(kept)
      at = kept.cursor
    }
    if (next.length > 0) continue
    if (!follow) return
    if (source.durable() <= at) await untilCalled(source.listeners, signal)
  }
}

/**
 * Yields the buffered events from before this node joined, which were never passed to listeners. A new node first waits
 * until it has received them from its peers.
 */
export async function* history(source: ReplaySource, signal: AbortSignal): AsyncGenerator<UserEvent> {
  while (!source.hasHistory() && !signal.aborted) await untilCalled(source.listeners, signal)
  const past = source.buffer.after(source.buffer.oldest() - 1, Number.MAX_SAFE_INTEGER).filter(kept => !kept.told)
  for (const kept of past) if (!signal.aborted) yield source.view(kept)
}

function forgotten(cursor: number, oldest: number): FleetError {
  return new FleetError(
    'not-found',
    `the events after cursor ${cursor} are no longer buffered; the oldest available has cursor ${oldest}. To skip the missed events, continue with --since ${oldest - 1}`,
    { detail: { cursor, oldest } },
  )
}

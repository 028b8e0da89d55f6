import { setImmediate as nextTurn } from 'node:timers/promises'
import type { Inbox } from '../../membership/index.ts'
import { type Digest, FleetError, type Millis, type NodeId } from '../../protocol/index.ts'
import { type Batch, MAX_BATCH } from './wire.ts'

/** A batch is closed once it has so much: it shares its connection with probes. */
const BATCH_BYTES = 128 * 1024
/** What waits here for all queries together, with so much more for each answer than its bytes. The acks of 20,000 members fit. */
const MAX_HELD = 12 * 1024 * 1024
const OVERHEAD = 200

/** Answers go back the way that their query came, each node passing on those behind it together (docs/decisions/0059). */
export interface WayBack {
  /** Sees to it from now on. Throws `not-found` for a query that is not open here and `unavailable` when too much waits: its sender finds another way. */
  pass(batch: Batch): void
  hasRoom(answers: readonly Uint8Array[]): boolean
}

export interface WayBackInit {
  readonly inbox: Pick<Inbox, 'origin'>
  readonly now: () => Millis
  /** True when that node has taken it. Never rejects. */
  handOver(to: NodeId, batch: Batch, deadline: Millis): Promise<boolean>
  /** Neither the neighbour nor the asker took it. */
  stranded(batch: Batch): void
}

export function createWayBack({ inbox, now, handOver, stranded }: WayBackInit): WayBack {
  const waiting = new Map<Digest, Uint8Array[]>()
  let held = 0
  const hasRoom = (answers: readonly Uint8Array[]): boolean => held + weightOf(answers) <= MAX_HELD

  /** One batch at a time: what comes while it is on its way makes the next. */
  const drain = async (query: Digest, queue: Uint8Array[], hops: NodeId[], deadline: Millis): Promise<void> => {
    while (queue.length > 0) {
      await nextTurn()
      const batch = { query, answers: takeBatch(queue) }
      if (now() < deadline) {
        // Who has failed once is not waited for again by those in the queue.
        while (hops[0] !== undefined && !(await handOver(hops[0], batch, deadline))) hops.shift()
        if (hops.length === 0) stranded(batch)
      }
      held -= weightOf(batch.answers)
    }
    waiting.delete(query)
  }

  return {
    hasRoom,
    pass({ query, answers }) {
      const origin = inbox.origin(now(), query)
      if (origin === undefined) throw new FleetError('not-found', 'the query is over, or did not come this way')
      if (!hasRoom(answers)) throw new FleetError('unavailable', 'too many answers wait here')
      held += weightOf(answers)
      // Copies, so that what is counted is all that is kept.
      const copies = answers.map(answer => new Uint8Array(answer))
      const queue = waiting.get(query)
      if (queue !== undefined) return void queue.push(...copies)
      waiting.set(query, copies)
      void drain(query, copies, [...new Set([origin.via, origin.asker])], origin.deadline)
    },
  }
}

const weightOf = (answers: readonly Uint8Array[]): number =>
  answers.reduce((sum, { byteLength }) => sum + byteLength + OVERHEAD, 0)

function takeBatch(queue: Uint8Array[]): Uint8Array[] {
  let count = 0
  for (let bytes = 0; count < Math.min(queue.length, MAX_BATCH) && bytes < BATCH_BYTES; count++)
    bytes += queue[count]!.byteLength
  return queue.splice(0, count)
}

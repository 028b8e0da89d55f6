import { setImmediate as nextTurn, setTimeout as sleep } from 'node:timers/promises'
import type { Inbox, QueryOrigin } from '../../../membership/index.ts'
import { type Digest, FleetError, type Millis, type NodeId } from '../../../protocol/index.ts'
import { type Batch, MAX_BATCH } from './wire.ts'

/** The maximum size of a batch of answers. A larger batch could delay probes on the same connection. */
const BATCH_BYTES = 128 * 1024
/**
 * The maximum size of the queued answers across all queries, enough for the acks of 20,000 members. Each answer counts
 * as its own size plus OVERHEAD_BYTES.
 */
const MAX_QUEUED_BYTES = 12 * 1024 * 1024
const OVERHEAD_BYTES = 200
/** The maximum size of one sender's queued answers to one query. Beyond it, the sender contacts the asker directly. */
const MAX_SENDER_BYTES = 512 * 1024
/** Delay before the second and last attempt to reach the asker. */
const RETRY_MS = 250

/** One query's queued answers, by sender. */
type Queues = Map<NodeId, Uint8Array[]>

/**
 * Routes answers back along the path that their query took, in batches at each hop. This keeps the querying node from
 * being dialled by every member of a large fleet.
 */
export interface ReturnPath {
  /**
   * Queues a batch for forwarding. Throws `not-found` if the query is not open here and `unavailable` if the queue is
   * full; the sender then tries another route.
   */
  pass(from: NodeId, batch: Batch): void
  hasRoom(answers: readonly Uint8Array[]): boolean
}

export interface ReturnPathInit {
  readonly inbox: Pick<Inbox, 'origin'>
  readonly now: () => Millis
  /** Sends a batch to the node `to`, and returns whether that node accepted it. Never rejects. */
  forward(to: NodeId, batch: Batch, deadline: Millis): Promise<boolean>
  /**
   * Called when a batch of answers was accepted neither by the neighbour that relayed the query nor by the node that
   * sent it.
   */
  stranded(batch: Batch): void
}

export function createReturnPath({ inbox, now, forward, stranded }: ReturnPathInit): ReturnPath {
  const waiting = new Map<Digest, Queues>()
  let held = 0
  const hasRoom = (answers: readonly Uint8Array[]): boolean => held + weightOf(answers) <= MAX_QUEUED_BYTES

  /** Sends the queued answers, one batch at a time. Answers that arrive during a send go into the next batch. */
  const drain = async (query: Digest, queues: Queues, { via, asker, deadline }: QueryOrigin): Promise<void> => {
    let isViaGood = via !== asker
    const deliver = async (batch: Batch): Promise<void> => {
      isViaGood &&= await forward(via, batch, deadline)
      if (isViaGood || (await forward(asker, batch, deadline))) return
      await sleep(RETRY_MS, undefined, { ref: false })
      if (!(await forward(asker, batch, deadline))) stranded(batch)
    }
    while (queues.size > 0) {
      await nextTurn()
      const answers = takeBatch(queues)
      if (now() < deadline) await deliver({ query, answers })
      held -= weightOf(answers)
    }
    waiting.delete(query)
  }

  return {
    hasRoom,
    pass(from, { query, answers }) {
      const origin = inbox.origin(now(), query)
      if (origin === undefined)
        throw new FleetError('not-found', 'cannot forward answers: the query has expired or is unknown on this node')
      const queues: Queues = waiting.get(query) ?? new Map()
      // Copy the answers. They may be views that keep a larger buffer alive, which the queue limits would not count.
      const queue = [...(queues.get(from) ?? []), ...answers.map(answer => new Uint8Array(answer))]
      if (!hasRoom(answers) || weightOf(queue) > MAX_SENDER_BYTES)
        throw new FleetError('unavailable', 'cannot forward query answers: too many are queued on this node')
      held += weightOf(answers)
      queues.set(from, queue)
      if (waiting.has(query)) return
      waiting.set(query, queues)
      void drain(query, queues, origin)
    },
  }
}

const weightOf = (answers: readonly Uint8Array[]): number =>
  answers.reduce((sum, { byteLength }) => sum + byteLength + OVERHEAD_BYTES, 0)

/** Takes answers round-robin by sender, so that one flooding sender cannot delay the others. */
function takeBatch(queues: Queues): Uint8Array[] {
  const answers: Uint8Array[] = []
  let bytes = 0
  // Map iteration visits a reinserted key again after the other keys, which gives the round-robin order.
  for (const [from, queue] of queues) {
    const answer = queue.shift()!
    queues.delete(from)
    if (queue.length > 0) queues.set(from, queue)
    answers.push(answer)
    bytes += answer.byteLength
    if (answers.length === MAX_BATCH || bytes >= BATCH_BYTES) break
  }
  return answers
}

import { setImmediate as nextTurn, setTimeout as sleep } from 'node:timers/promises'
import type { Inbox, Origin } from '../../../membership/index.ts'
import { type Digest, FleetError, type Millis, type NodeId } from '../../../protocol/index.ts'
import { type Batch, MAX_BATCH } from './wire.ts'

/** A batch is closed once it has so much: it shares its connection with probes. */
const BATCH_BYTES = 128 * 1024
/** What waits here for all queries together, with so much more for each answer than its bytes. The acks of 20,000 members fit. */
const MAX_HELD = 12 * 1024 * 1024
const OVERHEAD = 200
/** And of one sender for one query: who has more than goes through here turns to the asker. */
const MAX_SHARE = 512 * 1024
/** How long after a failure the asker is tried once more. Milliseconds. */
const RETRY_AFTER = 250

/** What waits for one query, by who handed it in. */
type Queues = Map<NodeId, Uint8Array[]>

/** Answers go back the way that their query came, each node passing on those behind it together (docs/decisions/0059). */
export interface WayBack {
  /** Sees to it from now on. Throws `not-found` for a query that is not open here and `unavailable` when too much waits: its sender finds another way. */
  pass(from: NodeId, batch: Batch): void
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
  const waiting = new Map<Digest, Queues>()
  let held = 0
  const hasRoom = (answers: readonly Uint8Array[]): boolean => held + weightOf(answers) <= MAX_HELD

  /** One batch at a time: what comes while it is on its way makes the next. */
  const drain = async (query: Digest, queues: Queues, { via, asker, deadline }: Origin): Promise<void> => {
    let isViaGood = via !== asker
    const deliver = async (batch: Batch): Promise<void> => {
      isViaGood &&= await handOver(via, batch, deadline)
      if (isViaGood || (await handOver(asker, batch, deadline))) return
      await sleep(RETRY_AFTER, undefined, { ref: false })
      if (!(await handOver(asker, batch, deadline))) stranded(batch)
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
      if (origin === undefined) throw new FleetError('not-found', 'the query is over, or did not come this way')
      const queues: Queues = waiting.get(query) ?? new Map()
      // Copies, so that what is counted is all that is kept.
      const queue = [...(queues.get(from) ?? []), ...answers.map(answer => new Uint8Array(answer))]
      if (!hasRoom(answers) || weightOf(queue) > MAX_SHARE)
        throw new FleetError('unavailable', 'too many answers wait here')
      held += weightOf(answers)
      queues.set(from, queue)
      if (waiting.has(query)) return
      waiting.set(query, queues)
      void drain(query, queues, origin)
    },
  }
}

const weightOf = (answers: readonly Uint8Array[]): number =>
  answers.reduce((sum, { byteLength }) => sum + byteLength + OVERHEAD, 0)

/** One of each sender in turn: who hands in rubbish keeps nobody else waiting. */
function takeBatch(queues: Queues): Uint8Array[] {
  const answers: Uint8Array[] = []
  let bytes = 0
  // What is put back comes up again, behind the others.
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

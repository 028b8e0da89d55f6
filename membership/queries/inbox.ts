import {
  type Answer,
  type Digest,
  LIMITS,
  type Millis,
  type NodeId,
  type Query,
  type Statement,
} from '../../protocol/index.ts'
import { createTokenBucket, type TokenBucket } from '../token-bucket.ts'

/** How many recent queries per author are tracked to detect replays. Older queries count as already seen. */
const REPLAY_WINDOW = 512
/** Limit on remembered authors, equal to the member limit. */
const MAX_AUTHORS = 20_000
/** The maximum number of open queries. At the limit, the query with the earliest deadline is evicted. */
const MAX_OPEN = 4_096
/** Per-author rate limit. A query costs one unit, plus one per 8 KiB. */
const ALLOWANCE = { perSecond: 20, burst: 200 }
const UNIT_BYTES = 8 * 1024
/** Per-query limits on answers that are gossiped because their senders could not reach the asker. */
const MAX_RELAYED = 512
const MAX_RELAYED_BYTES = 1024 * 1024
/** The rate limit on gossiped answers, shared by all of one author's queries. Each such answer reaches every member. */
const RELAYED = { perSecond: 100, burst: 2 * MAX_RELAYED }

/** The decision on a received query: accept it (`take`), or drop it as a duplicate, expired or over the rate limit. */
export type QueryVerdict = 'take' | 'seen' | 'late' | 'too-often'

/** Where a query came from, and the deadline for its answers. */
export interface QueryOrigin {
  readonly asker: NodeId
  /**
   * The neighbour that delivered the query first. Following `via` from node to node reaches the asker without a cycle.
   */
  readonly via: NodeId
  readonly deadline: Millis
}

/** Tracks the queries that this node has received. */
export interface Inbox {
  /** Accepts each query once. `via` is the neighbour that forwarded it, and defaults to the asker. */
  hear(now: Millis, query: Statement<Query>, via?: NodeId): QueryVerdict
  /** Returns a query's origin, or undefined if the query is unknown or has expired. */
  origin(now: Millis, query: Digest): QueryOrigin | undefined
  /**
   * Checks and records that this node may answer. It may send one ack and one response per query, before the deadline.
   */
  claimAnswer(now: Millis, query: Digest, type: Answer['type']): 'go' | 'twice' | 'late'
  /** True if another node's gossiped answer should be forwarded. */
  relay(now: Millis, answer: Statement<Answer>): boolean
  /** The Lamport clock of queries. */
  ltime(): number
}

interface Author {
  epoch: number
  top: number
  readonly seen: Set<number>
  readonly allowance: TokenBucket
  readonly relays: TokenBucket
}

interface Open extends QueryOrigin {
  readonly author: Author
  readonly answered: Set<Answer['type']>
  readonly relayed: Set<string>
  relayedBytes: number
}

/** Limits how far one query can advance the Lamport clock, so that a hostile member cannot make the clock overflow. */
const MAX_LEAP = 2 ** 20

/**
 * Creates the query inbox. Queries older than `start`, the daemon's start time, are dropped because the previous
 * process may have answered them. This ensures that even a replayed query is answered at most once. Query timestamps
 * are wall-clock times, and `leadMs` returns how far the clock used for `start` and `now` is ahead of the wall clock.
 */
export function createInbox(start: Millis, leadMs: () => number = () => 0): Inbox {
  const authors = new Map<NodeId, Author>()
  const open = new Map<Digest, Open>()
  let ltime = 0

  const authorOf = (node: NodeId, epoch: number): Author => {
    let author = authors.get(node)
    if (author === undefined) {
      author = {
        epoch,
        top: 0,
        seen: new Set(),
        allowance: createTokenBucket(ALLOWANCE.perSecond, ALLOWANCE.burst),
        relays: createTokenBucket(RELAYED.perSecond, RELAYED.burst),
      }
      authors.set(node, author)
      if (authors.size > MAX_AUTHORS) authors.delete(authors.keys().next().value!)
    }
    return author
  }
  const isNew = (author: Author, { epoch, seq }: Query): boolean => {
    if (epoch !== author.epoch) return epoch > author.epoch
    return seq > author.top - REPLAY_WINDOW && !author.seen.has(seq)
  }
  const note = (author: Author, { epoch, seq }: Query): void => {
    if (epoch > author.epoch) {
      author.epoch = epoch
      author.top = 0
      author.seen.clear()
    }
    author.seen.add(seq)
    if (seq <= author.top) return
    author.top = seq
    for (const each of author.seen) if (each <= seq - REPLAY_WINDOW) author.seen.delete(each)
  }
  const makeRoom = (now: Millis): void => {
    if (open.size < MAX_OPEN) return
    let first: Digest | undefined
    for (const [id, { deadline }] of open) {
      if (deadline < now) open.delete(id)
      else if (first === undefined || deadline < open.get(first)!.deadline) first = id
    }
    if (open.size >= MAX_OPEN && first !== undefined) open.delete(first)
  }
  const current = (now: Millis, query: Digest): Open | undefined => {
    const known = open.get(query)
    return known !== undefined && now <= known.deadline ? known : undefined
  }

  return {
    hear(now, query, via = query.body.node) {
      const { body, id, bytes } = query
      const clock = query.clock + leadMs()
      if (clock < start || now > clock + body.timeoutMs + LIMITS.clockSkew) return 'late'
      const author = authorOf(body.node, body.epoch)
      if (!isNew(author, body)) return 'seen'
      if (!author.allowance.take(now, 1 + Math.floor(bytes.byteLength / UNIT_BYTES))) return 'too-often'
      note(author, body)
      ltime = Math.max(ltime, Math.min(body.ltime, ltime + MAX_LEAP))
      makeRoom(now)
      const deadline = (now + body.timeoutMs) as Millis
      open.set(id, {
        author,
        asker: body.node,
        via,
        deadline,
        answered: new Set(),
        relayed: new Set(),
        relayedBytes: 0,
      })
      return 'take'
    },
    origin: current,
    claimAnswer(now, query, type) {
      const known = current(now, query)
      if (known === undefined) return 'late'
      if (known.answered.has(type)) return 'twice'
      known.answered.add(type)
      return 'go'
    },
    relay(now, { body, bytes }) {
      const known = current(now, body.query)
      const key = `${body.type} ${body.node}`
      if (known === undefined || known.relayed.has(key) || known.relayed.size >= MAX_RELAYED) return false
      if (known.relayedBytes + bytes.byteLength > MAX_RELAYED_BYTES || !known.author.relays.take(now, 1)) return false
      known.relayed.add(key)
      known.relayedBytes += bytes.byteLength
      return true
    },
    ltime: () => ltime,
  }
}

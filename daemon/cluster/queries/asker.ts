import { setTimeout as sleep } from 'node:timers/promises'
import { createOutbox, defaultTimeout, type Inbox, passes, type Totals } from '../../../membership/index.ts'
import {
  type Answer,
  type Digest,
  FleetError,
  isReachable,
  LIMITS,
  type Millis,
  type NodeId,
  QUERY,
  type Query,
  type Statement,
} from '../../../protocol/index.ts'
import { filterInTurns, type Matcher, matcherOf } from '../../../protocol/patterns/index.ts'
import type { MemberReader } from '../members/index.ts'
import type { Trust } from '../trust/index.ts'

/** The maximum number of queries that this daemon runs at once. */
const MAX_RUNNING = 64

export interface OutgoingQuery {
  /**
   * The query's name. A leading `_` marks an internal query, which collects only acks and ends once every live member
   * has acked.
   */
  readonly name: string
  readonly payload: Uint8Array
  /** The names or ids of the nodes to query. As with the other filters, an empty list matches all nodes. */
  readonly nodes: readonly string[]
  /** RE2 regular expressions, each matched against the whole tag value. */
  readonly tags: Readonly<Record<string, string>>
  readonly groups: readonly string[]
  readonly zones: readonly string[]
  readonly ack: boolean
  /** 0 selects a default that grows with the fleet (membership/queries/timing.ts). */
  readonly timeoutMs: number
}

export interface QueryAnswer {
  readonly type: 'ack' | 'response'
  readonly node: NodeId
  readonly name: string
  readonly payload: Uint8Array
}

/** Sends this node's queries and collects their answers. */
export interface Asker {
  /**
   * Sends a query, calls `on` for each answer, and resolves with the totals at the deadline. Throws `bad-input`,
   * `not-found` (unknown node), `too-large`, `unavailable` (too many queries), or the signal's abort reason.
   */
  ask(
    query: OutgoingQuery,
    on: (answer: QueryAnswer) => void,
    signal: AbortSignal,
  ): Promise<{ acks: number; responses: number }>
  /** Passes an answer to the query that this node is running. Returns false if the answer was ignored. */
  takeAnswer(answer: Statement<Answer>): boolean
}

interface AskerInit {
  readonly self: NodeId
  readonly epoch: number
  readonly trust: Pick<Trust, 'sign'>
  readonly inbox: Inbox
  readonly members: () => Pick<MemberReader, 'members' | 'find'>
  /** Delivers a query to every member, including this node. */
  readonly send: (query: Statement<Query>) => void
  readonly now: () => Millis
  readonly stopping: AbortSignal
}

export function createAsker(init: AskerInit): Asker {
  const { trust, inbox, members, now, stopping } = init
  const outbox = createOutbox()
  const listeners = new Map<Digest, (answer: Statement<Answer>) => void>()
  let seq = 0

  const resolve = (reference: string): NodeId => {
    const found = members()
      .members()
      .filter(member => member.id === reference || member.name === reference)
    // A reinstalled host shares its name with its dead predecessor, so prefer the live member.
    const here = found.filter(isReachable)
    if (here.length === 1) return here[0]!.id
    if (found.length === 0)
      throw new FleetError('not-found', `no member ${JSON.stringify(reference)}; see "fleetctl members"`)
    if (found.length > 1)
      throw new FleetError(
        'conflict',
        `${JSON.stringify(reference)} is ambiguous: it matches ${found.map(({ name, id }) => `${name} (${id})`).join(', ')}; use the full node id`,
      )
    return found[0]!.id
  }
  const compose = (query: OutgoingQuery): Statement<Query> => {
    const timeoutMs = query.timeoutMs || defaultTimeout(members().members().length)
    if (query.payload.byteLength > LIMITS.queryPayload)
      throw new FleetError(
        'too-large',
        `query payload is too large: ${query.payload.byteLength} bytes, at most ${LIMITS.queryPayload} allowed`,
      )
    const parsed = QUERY.schema.safeParse({
      node: init.self,
      epoch: init.epoch,
      seq: ++seq,
      ltime: inbox.ltime() + 1,
      name: query.name,
      payload: query.payload,
      nodes: query.nodes.map(resolve),
      tags: query.tags,
      groups: query.groups,
      zones: query.zones,
      ack: query.ack,
      timeoutMs: Math.min(Math.round(timeoutMs), LIMITS.queryTimeout),
    })
    if (!parsed.success) {
      const [issue] = parsed.error.issues
      throw new FleetError(
        'bad-input',
        `invalid query field ${issue?.path.join('.')}: ${issue?.message ?? 'invalid value'}`,
      )
    }
    return trust.sign(QUERY, parsed.data)
  }

  async function recipientsOf(query: Query, matches: Matcher, signal: AbortSignal): Promise<NodeId[]> {
    const live = members().members().filter(isReachable)
    return (await filterInTurns(live, member => passes(query, member, matches), signal)).map(({ id }) => id)
  }

  return {
    async ask(outgoing, on, signal) {
      signal.throwIfAborted()
      if (outbox.size >= MAX_RUNNING)
        throw new FleetError(
          'unavailable',
          `cannot start the query: this daemon has ${MAX_RUNNING} queries running, which is the limit; retry when one has ended`,
        )
      const query = compose(outgoing)
      const matches = await matcherOf(Object.values(query.body.tags), LIMITS.tagPattern)
      // An internal query ends once all recipients ack. Other queries run until the timeout, as handlers may be slow.
      const awaited = query.body.name.startsWith('_') ? await recipientsOf(query.body, matches, signal) : undefined
      signal.throwIfAborted()
      if (inbox.hear(now(), query) === 'too-often')
        throw new FleetError('unavailable', 'query rate limit exceeded on this node; retry in a few seconds')
      let totals: Totals = { acks: 0, responses: 0 }
      const over = new AbortController()
      if (awaited?.length === 0) over.abort()
      outbox.begin(now(), query)
      listeners.set(query.id, ({ body: { type, node, payload } }) => {
        on({ type, node, name: members().find(node)?.name ?? node, payload })
        if (awaited !== undefined && outbox.acknowledged(query.id, awaited)) over.abort()
      })
      try {
        init.send(query)
        await sleep(query.body.timeoutMs, undefined, {
          signal: AbortSignal.any([over.signal, signal, stopping]),
        }).catch(() => undefined)
        signal.throwIfAborted()
      } finally {
        listeners.delete(query.id)
        totals = outbox.end(query.id)
      }
      return totals
    },
    takeAnswer(answer) {
      if (!outbox.take(now(), answer)) return false
      listeners.get(answer.body.query)?.(answer)
      return true
    },
  }
}

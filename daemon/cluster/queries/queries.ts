import { setMaxListeners } from 'node:events'
import { setTimeout as sleep } from 'node:timers/promises'
import type { Logger } from 'pino'
import { createInbox, createOutbox, defaultTimeout, passes, type Totals } from '../../../membership/index.ts'
import {
  type Answer,
  type Digest,
  FleetError,
  LIMITS,
  type Millis,
  type NodeId,
  openAnswer,
  openQuery,
  QUERY,
  type Query,
  type Random,
  type Statement,
  toFleetError,
} from '../../../protocol/index.ts'
import { filterInTurns, type Matcher, matcherOf } from '../../../protocol/patterns/index.ts'
import { encodeEvents } from '../../network/events-topic.ts'
import type { GossipVerdict, Network } from '../../network/index.ts'
import type { IncomingQuery } from '../event-bus.ts'
import { verdictOf } from '../incoming.ts'
import type { LocalMember, MemberReader } from '../members/index.ts'
import type { Trust } from '../trust/index.ts'
import { createReplies } from './replies.ts'
import { ANSWERS, BATCHES, decodeBatch } from './wire.ts'

/** Limit on this daemon's concurrent queries. */
const MAX_RUNNING = 64

export interface OutgoingQuery {
  /** Names starting with `_` are internal: they are only acknowledged, and end once every live member has done so. */
  readonly name: string
  readonly payload: Uint8Array
  /** Node names or ids. Like every filter, it matches all nodes if empty. */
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

export interface Queries {
  /**
   * Sends a query, calls `on` for each answer, and resolves with the totals at the deadline. Throws `bad-input`,
   * `not-found` (unknown node), `too-large`, `unavailable` (too many queries), or the signal's abort reason.
   */
  ask(
    query: OutgoingQuery,
    on: (answer: QueryAnswer) => void,
    signal: AbortSignal,
  ): Promise<{ acks: number; responses: number }>
  /** The Lamport clock of queries. */
  ltime(): number
  /** Handlers for gossiped queries, and for answers that could not be delivered directly. */
  readonly gossip: {
    query(statement: Uint8Array, from: NodeId): GossipVerdict
    answer(statement: Uint8Array): GossipVerdict
  }
  stop(): void
}

export interface QueriesInit {
  readonly network: Network
  readonly trust: Pick<Trust, 'demand' | 'sign'>
  readonly epoch: number
  /** Undefined while the daemon belongs to no fleet. */
  readonly members: () => (Pick<MemberReader, 'members' | 'find' | 'knows'> & Pick<LocalMember, 'record'>) | undefined
  readonly onQuery: (query: IncomingQuery) => void
  readonly now: () => Millis
  /** How far `now` is ahead of the wall clock. */
  readonly leadMs?: () => number
  readonly random: Random
  readonly log: Logger
}

/** Registers RPC services, so call it before the network starts. */
export function createQueries(init: QueriesInit): Queries {
  const { network, trust, now, log } = init
  const inbox = createInbox(now(), init.leadMs)
  const outbox = createOutbox()
  const listeners = new Map<Digest, (answer: Statement<Answer>) => void>()
  const stopping = new AbortController()
  // One listener per running query.
  setMaxListeners(0, stopping.signal)
  let seq = 0

  const members = () => {
    trust.demand()
    return init.members()!
  }
  const replies = createReplies({
    network,
    trust,
    inbox,
    count: () => members().members().length,
    addresses: node => members().find(node)?.addresses,
    take: answer => void takeAnswer(answer),
    tryVerify: bytes => tryVerify(bytes),
    now,
    random: init.random,
    stopping: stopping.signal,
    log,
  })

  /** True if the answer counts towards one of this node's queries. */
  const takeAnswer = (answer: Statement<Answer>): boolean => {
    if (!outbox.take(now(), answer)) return false
    listeners.get(answer.body.query)?.(answer)
    return true
  }
  const verifiedAnswer = (bytes: Uint8Array): Statement<Answer> | undefined => {
    const answer = openAnswer(trust.demand(), bytes, now())
    return members().knows(answer.body.node) ? answer : undefined
  }
  /**
   * Nodes on the return path do not verify answers, so a bad one says nothing about its batch or the node that
   * forwarded it.
   */
  const tryVerify = (bytes: Uint8Array): Statement<Answer> | undefined => {
    try {
      return verifiedAnswer(bytes)
    } catch (error) {
      log.debug({ reason: toFleetError(error).message }, 'dropped a query answer that failed verification')
      return undefined
    }
  }

  /** Handles a new query if its filters match this node. */
  const receive = async (query: Statement<Query>): Promise<void> => {
    const { body } = query
    const matches = await matcherOf(Object.values(body.tags), LIMITS.tagPattern)
    if (!passes(body, { ...members().record(), id: network.self }, matches)) return
    if (body.ack) void replies.send(query, 'ack', new Uint8Array())
    if (body.name.startsWith('_')) return
    const deadline = inbox.origin(now(), query.id)?.deadline
    if (deadline === undefined) return
    init.onQuery({
      id: query.id,
      ltime: body.ltime,
      asker: body.node,
      name: body.name,
      payload: body.payload,
      deadline,
      respond: payload => replies.respond(query, payload),
    })
  }
  const receiving = (query: Statement<Query>): void => {
    receive(query).catch(error =>
      log.warn(
        { query: query.body.name, asker: query.body.node, reason: toFleetError(error).message },
        'failed to handle query',
      ),
    )
  }

  network.serve(ANSWERS, (_from, bytes) => {
    const answer = verifiedAnswer(bytes)
    if (answer !== undefined) takeAnswer(answer)
    return new Uint8Array()
  })
  network.serve(BATCHES, (from, bytes) => {
    const batch = decodeBatch(bytes)
    if (inbox.origin(now(), batch.query)?.asker !== network.self) replies.pass(from, batch)
    else for (const answer of batch.answers.map(tryVerify)) if (answer !== undefined) takeAnswer(answer)
    return new Uint8Array()
  })

  const resolve = (reference: string): NodeId => {
    const found = members()
      .members()
      .filter(member => member.id === reference || member.name === reference)
    // A reinstalled host shares its name with its dead predecessor, so prefer the live member.
    const here = found.filter(({ status }) => status === 'alive' || status === 'suspect')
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
      node: network.self,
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
      throw new FleetError('bad-input', `query ${issue?.path.join('.')}: ${issue?.message ?? 'invalid value'}`)
    }
    return trust.sign(QUERY, parsed.data)
  }

  async function recipientsOf(query: Query, matches: Matcher, signal: AbortSignal): Promise<NodeId[]> {
    const live = members()
      .members()
      .filter(({ status }) => status === 'alive' || status === 'suspect')
    return (await filterInTurns(live, member => passes(query, member, matches), signal)).map(({ id }) => id)
  }

  return {
    async ask(outgoing, on, signal) {
      signal.throwIfAborted()
      if (outbox.size >= MAX_RUNNING)
        throw new FleetError('unavailable', `this daemon has ${MAX_RUNNING} queries running; wait until one has ended`)
      const query = compose(outgoing)
      const matches = await matcherOf(Object.values(query.body.tags), LIMITS.tagPattern)
      // Only internal queries end early. A handler may use the whole timeout.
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
        network.publish('events', encodeEvents('query', query.bytes))
        receiving(query)
        await sleep(query.body.timeoutMs, undefined, {
          signal: AbortSignal.any([over.signal, signal, stopping.signal]),
        }).catch(() => undefined)
        signal.throwIfAborted()
      } finally {
        listeners.delete(query.id)
        totals = outbox.end(query.id)
      }
      return totals
    },
    ltime: () => inbox.ltime(),
    gossip: {
      query: (bytes, from) => {
        let query: Statement<Query>
        try {
          query = openQuery(trust.demand(), bytes, now())
        } catch (error) {
          return verdictOf(error)
        }
        if (!members().knows(query.body.node) || inbox.hear(now(), query, from) !== 'take') return 'ignore'
        receiving(query)
        return 'accept'
      },
      answer: bytes => {
        try {
          const answer = verifiedAnswer(bytes)
          return answer !== undefined && !takeAnswer(answer) && inbox.relay(now(), answer) ? 'accept' : 'ignore'
        } catch (error) {
          return verdictOf(error)
        }
      },
    },
    stop: () => stopping.abort(),
  }
}

import { setMaxListeners } from 'node:events'
import type { Logger } from 'pino'
import { createInbox, passes } from '../../../membership/index.ts'
import {
  type Answer,
  LIMITS,
  type Millis,
  type NodeId,
  openAnswer,
  openQuery,
  type Query,
  type Random,
  type Statement,
  toFleetError,
} from '../../../protocol/index.ts'
import { matcherOf } from '../../../protocol/patterns/index.ts'
import { pause, timeLimit } from '../../base/time-limit.ts'
import { encodeEvents } from '../../network/gossip/events-topic.ts'
import type { GossipVerdict, Network } from '../../network/index.ts'
import type { IncomingQuery } from '../event-bus.ts'
import { verdictOf } from '../incoming.ts'
import type { LocalMember, MemberReader } from '../members/index.ts'
import type { Trust } from '../trust/index.ts'
import { type Asker, createAsker } from './asker.ts'
import { createReplies } from './replies.ts'
import { ANSWERS, BATCHES, decodeBatch } from './wire.ts'

/** How long and for how many queries at a time a metered host waits for an asker's record. */
const UNKNOWN_ASKER = { waitMs: 5_000, pollMs: 100, most: 16 }

export interface Queries extends Pick<Asker, 'ask'> {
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
  readonly members: () =>
    | (Pick<MemberReader, 'members' | 'find' | 'knows' | 'fetch'> & Pick<LocalMember, 'record'>)
    | undefined
  readonly onQuery: (query: IncomingQuery) => void
  readonly now: () => Millis
  /** How far `now` is ahead of the wall clock. */
  readonly leadMs?: () => number
  readonly random: Random
  readonly log: Logger
}

/** Creates the query service. It registers RPC services, so call it before the network starts. */
export function createQueries(init: QueriesInit): Queries {
  const { network, trust, now, log } = init
  const inbox = createInbox(now(), init.leadMs)
  const stopping = new AbortController()
  // Remove the listener limit, because each running query adds a listener.
  setMaxListeners(0, stopping.signal)

  const members = () => {
    trust.demand()
    return init.members()!
  }
  const { ask, takeAnswer } = createAsker({
    self: network.self,
    epoch: init.epoch,
    trust,
    inbox,
    members,
    send(query) {
      network.publish('events', encodeEvents('query', query.bytes))
      receiving(query)
    },
    now,
    stopping: stopping.signal,
  })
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

  const verifiedAnswer = (bytes: Uint8Array): Statement<Answer> | undefined => {
    const answer = openAnswer(trust.demand(), bytes, now())
    return members().knows(answer.body.node) ? answer : undefined
  }
  /**
   * Verifies an answer, and returns undefined if it is invalid. Relaying nodes do not verify answers, so a bad one is
   * no reason to reject its batch or blame the relay.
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

  function hear(query: Statement<Query>, from: NodeId): GossipVerdict {
    if (!members().knows(query.body.node) || inbox.hear(now(), query, from) !== 'take') return 'ignore'
    receiving(query)
    return 'accept'
  }

  let waiting = 0
  /** A metered host gets no gossip about other devices, so it fetches the record of one that asks. */
  async function hearOnceKnown(query: Statement<Query>, from: NodeId): Promise<void> {
    if (waiting >= UNKNOWN_ASKER.most) return
    waiting += 1
    members().fetch(from, query.body.node)
    const limit = timeLimit(UNKNOWN_ASKER.waitMs, stopping.signal)
    while (!members().knows(query.body.node) && !limit.aborted) await pause(UNKNOWN_ASKER.pollMs, limit)
    waiting -= 1
    if (!limit.aborted) hear(query, from)
  }

  return {
    ask,
    ltime: () => inbox.ltime(),
    gossip: {
      query: (bytes, from) => {
        let query: Statement<Query>
        try {
          query = openQuery(trust.demand(), bytes, now())
        } catch (error) {
          return verdictOf(error)
        }
        if (members().record().metered && !members().knows(query.body.node)) void hearOnceKnown(query, from)
        return hear(query, from)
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

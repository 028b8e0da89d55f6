import { setTimeout as sleep } from 'node:timers/promises'
import type { Logger } from 'pino'
import { answerDelay, type Inbox } from '../../../membership/index.ts'
import {
  type Address,
  ANSWER,
  type Answer,
  FleetError,
  LIMITS,
  type Millis,
  type NodeId,
  type Query,
  type Random,
  type Statement,
  toFleetError,
} from '../../../protocol/index.ts'
import { timeLimit } from '../../base/time-limit.ts'
import { encodeEvents } from '../../network/events-topic.ts'
import type { Network } from '../../network/index.ts'
import type { Trust } from '../trust/index.ts'
import { createWayBack } from './return-path.ts'
import { ANSWERS, BATCHES, type Batch, encodeBatch } from './wire.ts'

/** How long one way may take, and half of what is left at most: the next needs time as well. Milliseconds. */
const PATIENCE = 4_000
/** So many may dial an asker, each for itself: a quarter of the connections that a daemon takes. */
const MAX_DIRECT = 256

export interface Replies {
  /** Says it if it may be said. Never rejects. */
  send(query: Statement<Query>, type: Answer['type'], payload: Uint8Array): Promise<void>
  /** As IncomingQuery.respond: resolves once the response is taken, rejects `too-large`, `conflict` or `timeout`. */
  respond(query: Statement<Query>, payload: Uint8Array): Promise<void>
  /** Takes over answers of others on their way back. Throws `not-found` or `unavailable` where it cannot. */
  pass(from: NodeId, batch: Batch): void
}

export interface RepliesInit {
  readonly network: Network
  readonly trust: Pick<Trust, 'sign'>
  readonly inbox: Inbox
  /** Members, of which all may be about to answer. */
  readonly count: () => number
  readonly addresses: (node: NodeId) => readonly Address[] | undefined
  /** Takes an answer to a query of our own. */
  readonly take: (answer: Statement<Answer>) => void
  /** Undefined for what is no answer of a member. */
  readonly believed: (bytes: Uint8Array) => Statement<Answer> | undefined
  readonly now: () => Millis
  readonly random: Random
  readonly stopping: AbortSignal
  readonly log: Logger
}

/** How this node's answers get to who asked. */
export function createReplies(init: RepliesInit): Replies {
  const { network, trust, inbox, now, stopping, log } = init

  const handOver = async (to: NodeId, service: string, body: Uint8Array, deadline: Millis): Promise<boolean> => {
    const left = deadline - now()
    if (left <= 0 || stopping.aborted) return false
    try {
      const addresses = init.addresses(to)
      await network.request(to, service, body, {
        signal: timeLimit(Math.ceil(Math.min(PATIENCE, left / 2)), stopping),
        ...(addresses === undefined ? {} : { addresses }),
      })
      return true
    } catch (error) {
      log.debug({ peer: to, reason: toFleetError(error).message }, 'an answer has to find another way')
      return false
    }
  }
  /** The last resort, which everybody hears. */
  const gossip = (answer: Statement<Answer> | undefined): void => {
    if (answer !== undefined && !stopping.aborted && inbox.relay(now(), answer))
      network.publish('events', encodeEvents('answer', answer.bytes))
  }
  const wayBack = createWayBack({
    inbox,
    now,
    handOver: (to, batch, deadline) => handOver(to, BATCHES, encodeBatch(batch), deadline),
    stranded({ answers }) {
      for (const bytes of answers) gossip(init.believed(bytes))
    },
  })

  const deliver = async (query: Statement<Query>, answer: Statement<Answer>, deadline: Millis): Promise<void> => {
    const { node: asker, nodes, timeoutMs } = query.body
    if (asker === network.self) return init.take(answer)
    const answering = nodes.length || init.count()
    if (answering > MAX_DIRECT && wayBack.hasRoom([answer.bytes]))
      return wayBack.pass(network.self, { query: query.id, answers: [answer.bytes] })
    const delay = answerDelay(init.random, answering, network.links().includes(asker), timeoutMs)
    if (delay > 0) await sleep(delay, undefined, { signal: stopping, ref: false })
    if (!(await handOver(asker, ANSWERS, answer.bytes, deadline))) gossip(answer)
  }
  /** Throws where it may not be said. Resolves once it is on its way or given up. */
  const say = (query: Statement<Query>, type: Answer['type'], payload: Uint8Array): Promise<void> => {
    const deadline = inbox.origin(now(), query.id)?.deadline
    const may = inbox.say(now(), query.id, type)
    if (deadline === undefined || may === 'late')
      throw new FleetError('timeout', `the query ${query.body.name} is over; nobody waits for an answer any more`)
    if (may === 'twice')
      throw new FleetError('conflict', `this node has given its ${type} to the query ${query.body.name} already`)
    return deliver(query, trust.sign(ANSWER, { node: network.self, query: query.id, type, payload }), deadline)
  }

  return {
    pass: wayBack.pass,
    async send(query, type, payload) {
      try {
        await say(query, type, payload)
      } catch (error) {
        if (!stopping.aborted)
          log.debug({ query: query.body.name, reason: toFleetError(error).message }, 'not answered')
      }
    },
    async respond(query, payload) {
      if (payload.byteLength > LIMITS.queryResponse)
        throw new FleetError(
          'too-large',
          `a response has at most ${LIMITS.queryResponse} bytes, not ${payload.byteLength}`,
        )
      // On its way it waits for its turn, which is no business of whoever has said it.
      say(query, 'response', payload).catch(error => {
        if (!stopping.aborted) log.debug({ query: query.body.name, err: error }, 'a response did not get through')
      })
    },
  }
}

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
import { encodeEvents } from '../../network/gossip/events-topic.ts'
import type { Network } from '../../network/index.ts'
import type { Trust } from '../trust/index.ts'
import { createReturnPath } from './return-path.ts'
import { ANSWERS, BATCHES, type Batch, encodeBatch } from './wire.ts'

/**
 * Timeout for one delivery attempt. An attempt also gets at most half of the query's remaining time, to leave time for
 * a fallback route.
 */
const ATTEMPT_TIMEOUT_MS = 4_000
/**
 * If at most this many members answer a query, each dials the querying node directly. The value is a quarter of a
 * node's connection limit.
 */
const MAX_DIRECT = 256

export interface Replies {
  /** Sends an answer unless it is late or a duplicate. Never rejects. */
  send(query: Statement<Query>, type: Answer['type'], payload: Uint8Array): Promise<void>
  /**
   * Implements IncomingQuery.respond: resolves once the response is queued, or rejects with `too-large`, `conflict` or
   * `timeout`.
   */
  respond(query: Statement<Query>, payload: Uint8Array): Promise<void>
  /** Forwards other nodes' answers towards the querying node. Throws `not-found` or `unavailable` on failure. */
  pass(from: NodeId, batch: Batch): void
}

export interface RepliesInit {
  readonly network: Network
  readonly trust: Pick<Trust, 'sign'>
  readonly inbox: Inbox
  /** The number of members, all of which may answer. */
  readonly count: () => number
  readonly addresses: (node: NodeId) => readonly Address[] | undefined
  /** Accepts this node's answer to its own query. */
  readonly take: (answer: Statement<Answer>) => void
  /** Verifies an answer; undefined if it is invalid or not from a member. */
  readonly tryVerify: (bytes: Uint8Array) => Statement<Answer> | undefined
  readonly now: () => Millis
  readonly random: Random
  readonly stopping: AbortSignal
  readonly log: Logger
}

/** Delivers this node's answers to the querying node: directly, back along the query's path, or by gossip. */
export function createReplies(init: RepliesInit): Replies {
  const { network, trust, inbox, now, stopping, log } = init

  const forward = async (to: NodeId, service: string, body: Uint8Array, deadline: Millis): Promise<boolean> => {
    const left = deadline - now()
    if (left <= 0 || stopping.aborted) return false
    try {
      const addresses = init.addresses(to)
      await network.request(to, service, body, {
        signal: timeLimit(Math.ceil(Math.min(ATTEMPT_TIMEOUT_MS, left / 2)), stopping),
        ...(addresses === undefined ? {} : { addresses }),
      })
      return true
    } catch (error) {
      log.debug(
        { peer: to, reason: toFleetError(error).message },
        'failed to send query answer to peer; trying another route',
      )
      return false
    }
  }
  /** Sends an answer by gossip. This is the last resort, because gossip reaches every member. */
  const gossip = (answer: Statement<Answer> | undefined): void => {
    if (answer !== undefined && !stopping.aborted && inbox.relay(now(), answer))
      network.publish('events', encodeEvents('answer', answer.bytes))
  }
  const returnPath = createReturnPath({
    inbox,
    now,
    forward: (to, batch, deadline) => forward(to, BATCHES, encodeBatch(batch), deadline),
    stranded({ answers }) {
      for (const bytes of answers) gossip(init.tryVerify(bytes))
    },
  })

  const deliver = async (query: Statement<Query>, answer: Statement<Answer>, deadline: Millis): Promise<void> => {
    const { node: asker, nodes, timeoutMs } = query.body
    if (asker === network.self) return init.take(answer)
    const answering = nodes.length || init.count()
    if (answering > MAX_DIRECT && returnPath.hasRoom([answer.bytes]))
      return returnPath.pass(network.self, { query: query.id, answers: [answer.bytes] })
    const delay = answerDelay(init.random, answering, network.links().includes(asker), timeoutMs)
    if (delay > 0) await sleep(delay, undefined, { signal: stopping, ref: false })
    if (!(await forward(asker, ANSWERS, answer.bytes, deadline))) gossip(answer)
  }
  /**
   * Sends an answer, and resolves once delivery has succeeded or been abandoned. Throws synchronously if the answer is
   * late or a duplicate.
   */
  const sendAnswer = (query: Statement<Query>, type: Answer['type'], payload: Uint8Array): Promise<void> => {
    const deadline = inbox.origin(now(), query.id)?.deadline
    const may = inbox.claimAnswer(now(), query.id, type)
    if (deadline === undefined || may === 'late')
      throw new FleetError('timeout', `cannot answer query ${query.body.name}: its deadline has passed`)
    if (may === 'twice')
      throw new FleetError(
        'conflict',
        `cannot send a second ${type} to query ${query.body.name}: this node has already sent one`,
      )
    return deliver(query, trust.sign(ANSWER, { node: network.self, query: query.id, type, payload }), deadline)
  }

  return {
    pass: returnPath.pass,
    async send(query, type, payload) {
      try {
        await sendAnswer(query, type, payload)
      } catch (error) {
        if (!stopping.aborted)
          log.debug({ query: query.body.name, reason: toFleetError(error).message }, 'failed to answer query')
      }
    },
    async respond(query, payload) {
      if (payload.byteLength > LIMITS.queryResponse)
        throw new FleetError(
          'too-large',
          `query response is too large: ${payload.byteLength} bytes, at most ${LIMITS.queryResponse} allowed`,
        )
      // Send in the background, because delivery may be delayed and the caller need not wait for it.
      sendAnswer(query, 'response', payload).catch(error => {
        if (!stopping.aborted) log.debug({ query: query.body.name, err: error }, 'failed to deliver query response')
      })
    },
  }
}

import pLimit from 'p-limit'
import {
  type Address,
  type Feature,
  FleetError,
  type Millis,
  type NodeId,
  type Plan,
  toFleetError,
} from '../../protocol/index.ts'
import {
  decodeOutcome,
  decodeProposal,
  encodeOutcome,
  encodeProposal,
  fastReject,
  isDelegated,
  isExtended,
  type LedgerAction,
  type LedgerValue,
  type ProposerOutcome,
} from '../../rollout/index.ts'
import { timeLimit } from '../base/time-limit.ts'
import type { Network } from '../network/index.ts'

const SERVICE = 'ledger-propose'
/** How long a forwarded proposal may wait in the voter's queue before it is answered as busy. */
const QUEUE_TIMEOUT_MS = 8_000
const PROPOSE_TIMEOUT_MS = 8_000
/** Longer than the two timeouts above, so that a voter that is only busy does not get a competing proposer. */
const FORWARD_TIMEOUT_MS = 25_000
/** How long to skip a voter that did not answer or reached no majority. */
const SKIP_VOTER_MS = 60_000
const MAX_QUEUED = 256
/** A host has only a few layers, and must not fill the queue. */
const MAX_QUEUED_PER_NODE = 4
/** How often to check that the voter being waited for is still alive. */
const ALIVE_POLL_MS = 1_000

/**
 * Forwards proposals to one voter, the distinguished proposer (Lamport, "Paxos Made Simple", §2.4), which queues them.
 * Otherwise many proposers outbid each other and make no progress when voters are slow. This is only for speed: a node
 * falls back to proposing by itself, and concurrent proposers are safe.
 */
export interface Forwarder {
  /** Forwards to the first voter that is alive. Undefined if this node must propose by itself. */
  propose(value: LedgerValue, action: LedgerAction, signal: AbortSignal): Promise<ProposerOutcome | undefined>
}

export function createForwarder(init: {
  readonly network: Network
  readonly isAlive: (node: NodeId) => boolean
  readonly hasFeature: (node: NodeId, feature: Feature) => boolean
  readonly addresses: (node: NodeId) => readonly Address[]
  /** Whether this node votes for the group. */
  readonly votesFor: (group: string) => Promise<boolean>
  /** Proposes from this node, without forwarding. */
  readonly propose: (group: string, action: LedgerAction, signal: AbortSignal) => Promise<ProposerOutcome>
  /** The value's current plan, if this node has it. */
  readonly planOf: (value: LedgerValue) => Plan | undefined
  readonly now: () => Millis
}): Forwarder {
  const { network, now } = init
  const skippedAt = new Map<NodeId, Millis>()
  const enqueue = pLimit(1)
  const waiting = new Map<NodeId, number>()
  /** By group, the last value that a forwarded proposal returned. */
  const committed = new Map<string, { readonly value: LedgerValue; readonly at: Millis }>()

  const proposeFor = async (
    group: string,
    action: LedgerAction,
    since: Millis,
    signal: AbortSignal,
  ): Promise<Uint8Array> => {
    const rejection = fastReject(committed.get(group), action, init.planOf, now())
    if (rejection !== undefined) return encodeOutcome(rejection)
    if (now() - since > QUEUE_TIMEOUT_MS) return encodeOutcome(BUSY)
    const began = now()
    const outcome = await init.propose(group, action, timeLimit(PROPOSE_TIMEOUT_MS, signal))
    // Throw, so that the sender tries another voter, which may reach a majority.
    if (outcome.type === 'no-quorum') throw new FleetError('no-quorum', outcome.reason)
    // Use the start time: a newer value may have been committed while this one was in flight.
    committed.set(group, { value: outcome.value, at: began })
    return encodeOutcome(outcome)
  }

  network.serve(SERVICE, async (from, body, signal) => {
    const { group, action } = decodeProposal(body)
    if (!(await init.votesFor(group)))
      throw new FleetError('refused', `cannot forward the proposal: this daemon is no voter of group ${group}`)
    const waits = waiting.get(from) ?? 0
    if (enqueue.pendingCount >= MAX_QUEUED || waits >= MAX_QUEUED_PER_NODE) return encodeOutcome(BUSY)
    waiting.set(from, waits + 1)
    const since = now()
    return enqueue(() => proposeFor(group, action, since, signal)).finally(() => {
      const left = waiting.get(from)! - 1
      if (left > 0) waiting.set(from, left)
      else waiting.delete(from)
    })
  })

  const isAskable = (voter: NodeId): boolean =>
    init.isAlive(voter) && now() - (skippedAt.get(voter) ?? Number.NEGATIVE_INFINITY) > SKIP_VOTER_MS

  /** Rejects if the voter does not answer in time or is no longer alive. */
  const ask = async (voter: NodeId, proposal: Uint8Array, signal: AbortSignal): Promise<ProposerOutcome> => {
    const gone = new AbortController()
    const watch = setInterval(() => {
      if (!init.isAlive(voter)) gone.abort()
    }, ALIVE_POLL_MS)
    try {
      const given = { signal: timeLimit(FORWARD_TIMEOUT_MS, signal, gone.signal), addresses: init.addresses(voter) }
      return decodeOutcome(await network.request(voter, SERVICE, proposal, given))
    } finally {
      clearInterval(watch)
    }
  }

  return {
    async propose({ group, voters }, action, signal) {
      if (!isDelegated(action)) return undefined
      const proposal = encodeProposal(group, action)
      for (const voter of voters) {
        if (voter === network.self) return undefined
        if (!isAskable(voter) || (isExtended(action) && !init.hasFeature(voter, 'converge'))) continue
        try {
          return await ask(voter, proposal, signal)
        } catch (error) {
          // Skip the voter even if the caller's shorter timeout fired, or every retry would go to the same one.
          skippedAt.set(voter, now())
          if (signal.aborted) return { type: 'no-quorum', reason: toFleetError(error).message }
        }
      }
      return undefined
    },
  }
}

const BUSY: ProposerOutcome = { type: 'no-quorum', reason: 'the voter that proposes for the group is busy' }

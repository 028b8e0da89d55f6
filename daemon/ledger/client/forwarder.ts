import { type Millis, type NodeId, toFleetError } from '../../../protocol/index.ts'
import {
  capabilitiesOfLedger,
  encodeProposal,
  isForwardableToAll,
  isRoutine,
  type LedgerAction,
  type LedgerValue,
  type Proposal,
  type ProposerOutcome,
} from '../../../rollout/index.ts'
import { timeLimit } from '../../base/time-limit.ts'
import type { LedgerContext } from '../context.ts'
import type { Base } from '../gossip/announcements.ts'
import { decodeAnswer } from './outcome-deltas.ts'
import { PROPOSE_TIMEOUT_MS, QUEUE_TIMEOUT_MS } from './proposal-server.ts'

export const PROPOSE_SERVICE = 'ledger-propose'
/**
 * The timeout for a forwarded proposal. It exceeds the voter's own timeouts, so that this node does not start a
 * competing proposal through another voter while the first is still working.
 */
const FORWARD_TIMEOUT_MS = QUEUE_TIMEOUT_MS + PROPOSE_TIMEOUT_MS + 9_000
/**
 * When a voter returns its own permit, it waits this long for another voter to include that action in a batch, and then
 * proposes the action itself. The wait must fit in the 4 s that a graceful leave allows.
 */
const JOIN_BATCH_MS = 2_500
/** How long a voter is tried last after it has failed to answer or to reach a majority. */
const SKIP_VOTER_MS = 60_000
/** How often to check that the voter being waited for is still alive. */
const ALIVE_POLL_MS = 1_000

/** The result of forwarding a proposal. Neither field is set if no voter was asked. */
export interface Forwarded {
  readonly outcome?: ProposerOutcome
  readonly error?: string
}

/**
 * Forwards a proposal to a voter, since only voters may write. All hosts use the same voter for as long as it answers,
 * making it the distinguished proposer (Lamport, "Paxos Made Simple", §2.4). Otherwise, competing proposers would
 * preempt each other when voters are slow.
 */
export type Forward = (value: LedgerValue, action: LedgerAction | null, signal: AbortSignal) => Promise<Forwarded>

interface ForwarderInit {
  readonly mayWrite: (voters: readonly NodeId[]) => boolean
  /** Returns the group's newest gossiped ledger value, so that the voter can answer with a delta against it. */
  readonly baseOf: (group: string) => Base | undefined
  readonly known: (group: string) => LedgerValue | undefined
}

export function createForwarder({ network, members, now }: LedgerContext, init: ForwarderInit): Forward {
  const skippedAt = new Map<NodeId, Millis>()
  const isPreferred = (voter: NodeId): boolean =>
    members.isAlive(voter) && now() - (skippedAt.get(voter) ?? Number.NEGATIVE_INFINITY) > SKIP_VOTER_MS

  /**
   * Lists the voters to ask, in order. Voters that seem unresponsive are omitted if this node can propose by itself.
   */
  function candidates({ group, voters }: LedgerValue, action: LedgerAction | null): NodeId[] {
    const own = voters.indexOf(network.self)
    const joinsBatch = action !== null && isRoutine(action) && capabilitiesOfLedger(init.known(group)).batches
    // One voter judges the times of all jobs, so that two clocks that disagree do not both start them.
    if (own >= 0 && !joinsBatch && action?.type !== 'claim' && !isForwardableToAll(action)) return []
    const able = (own < 0 ? voters : voters.slice(0, own)).filter(
      voter => isForwardableToAll(action) || !members.isOldRelease(voter),
    )
    const doubtful = init.mayWrite(voters) ? [] : able.filter(voter => !isPreferred(voter) && !members.isDown(voter))
    return [...able.filter(isPreferred), ...doubtful]
  }

  /** Sends a proposal to one voter. Rejects if the voter does not answer in time or is no longer alive. */
  async function ask(voter: NodeId, { group, action }: Proposal, signal: AbortSignal): Promise<ProposerOutcome> {
    const base = init.baseOf(group)
    const gone = new AbortController()
    const watch = setInterval(() => {
      if (!members.isAlive(voter)) gone.abort()
    }, ALIVE_POLL_MS)
    try {
      const given = { signal: timeLimit(FORWARD_TIMEOUT_MS, signal, gone.signal), addresses: members.addresses(voter) }
      return decodeAnswer(
        await network.request(voter, PROPOSE_SERVICE, encodeProposal(group, action, base?.id), given),
        base,
      )
    } finally {
      clearInterval(watch)
    }
  }

  return async (value, action, signal) => {
    const { group } = value
    const isOptional = value.voters.includes(network.self) && !isForwardableToAll(action)
    const limit = isOptional ? timeLimit(JOIN_BATCH_MS, signal) : signal
    let failure: Forwarded = {}
    for (const voter of candidates(value, action)) {
      try {
        return { outcome: await ask(voter, { group, action }, limit) }
      } catch (error) {
        // Mark the voter to be skipped even if only the caller's shorter timeout expired. Otherwise every retry would
        // go to the same voter.
        skippedAt.set(voter, now())
        failure = { error: toFleetError(error).message }
        if (limit.aborted) break
      }
    }
    return failure
  }
}

import pLimit from 'p-limit'
import { FleetError, LIMITS, type Millis, type NodeId } from '../../../protocol/index.ts'
import {
  capabilitiesOfLedger,
  fastReject,
  isNewer,
  type LedgerAction,
  type LedgerValue,
  type Proposal,
  type ProposerOutcome,
  UNHEALTHY,
} from '../../../rollout/index.ts'
import { timeLimit } from '../../base/time-limit.ts'
import type { LedgerContext } from '../context.ts'
import type { CheckAsker } from '../voter/askers.ts'

/** How long a forwarded proposal may wait in the queue before the voter replies that it is busy. */
export const QUEUE_TIMEOUT_MS = 8_000
export const PROPOSE_TIMEOUT_MS = 8_000
const MAX_QUEUED = 256
/**
 * The maximum number of queued proposals per host. This allows one per layer, but stops a single host from filling the
 * queue.
 */
const MAX_QUEUED_PER_NODE = LIMITS.layers

const BUSY: ProposerOutcome = {
  type: 'no-quorum',
  reason: "the voter that coordinates the group's ledger writes is busy with other requests",
}

/**
 * Proposes an action on behalf of an authorized member. Throws if this node is not a voter or cannot reach a majority,
 * so that the member tries another voter.
 */
export type ProposeFor = (from: NodeId, proposal: Proposal, signal: AbortSignal) => Promise<ProposerOutcome>

export interface ProposalServerInit {
  /** Returns the voters in this node's stored state for the group, or else the last known voters. */
  readonly votersOf: (group: string) => Promise<readonly NodeId[]>
  readonly checkAsker: CheckAsker
  /** Proposes or reads from this node, without forwarding. */
  readonly run: (proposal: Proposal, signal: AbortSignal) => Promise<ProposerOutcome>
  /** Returns the newest ledger value that this node knows, including the results of its own proposals. */
  readonly cached: (group: string) => LedgerValue | undefined
}

/**
 * Replaces an action's timestamp with the voter's if they differ too much, so that a member's clock cannot shift a soak
 * period or deadline. `soaked` and `stall` are exempt, because their time comes from the ledger.
 */
export function withVoterTime(action: LedgerAction, now: Millis, toleranceMs: number): LedgerAction {
  if (!('now' in action) || action.type === 'soaked' || action.type === 'stall') return action
  return Math.abs(action.now - now) > toleranceMs ? { ...action, now } : action
}

export function createProposalServer({ network, plans, now }: LedgerContext, init: ProposalServerInit): ProposeFor {
  const oneByOne = pLimit(1)
  const inBatches = pLimit(MAX_QUEUED)
  const waiting = new Map<NodeId, number>()
  /** By group, the last value that a forwarded proposal returned. */
  const committed = new Map<string, { readonly value: LedgerValue; readonly at: Millis }>()

  function lastCommitted(group: string): ReturnType<typeof committed.get> {
    const last = committed.get(group)
    const cached = init.cached(group)
    return last !== undefined && cached !== undefined && isNewer(cached, last.value) ? undefined : last
  }

  async function propose(proposal: Proposal, since: Millis, signal: AbortSignal): Promise<ProposerOutcome> {
    const { group, action } = proposal
    const rejection = action === null ? undefined : fastReject(lastCommitted(group), action, plans.get, now())
    if (rejection !== undefined) return rejection
    if (now() - since > QUEUE_TIMEOUT_MS) return BUSY
    const began = now()
    const outcome = await init.run(proposal, timeLimit(PROPOSE_TIMEOUT_MS, signal))
    if (outcome.type === 'no-quorum') throw new FleetError('no-quorum', outcome.reason)
    // Measure the value's age from when the proposal began. By the time the answer arrived, the value may already have
    // been out of date.
    if (began >= (committed.get(group)?.at ?? 0)) committed.set(group, { value: outcome.value, at: began })
    return outcome
  }

  async function serve(from: NodeId, proposal: Proposal, signal: AbortSignal): Promise<ProposerOutcome> {
    const { group, action } = proposal
    const since = now()
    const voters = await init.votersOf(group)
    if (!voters.includes(network.self))
      throw new FleetError(
        'refused',
        `cannot handle the forwarded ledger request: this daemon is not a voter of group ${group}`,
      )
    const read = async (): Promise<LedgerValue | null> => {
      const outcome = await propose({ group, action: null }, since, signal)
      return outcome.type === 'no-quorum' ? null : outcome.value
    }
    const reason =
      action === null || voters.includes(from) ? undefined : await init.checkAsker(from, group, action, read)
    if (reason !== undefined) return { type: 'no-quorum', reason: `the voters refused the request: ${reason}` }
    // Queue only the actions that a whole group sends at once. Permit releases and operators' orders skip the queue.
    const isFrequent = action?.type === 'grant' || action?.type === 'already' || action?.type === UNHEALTHY
    if (!isFrequent) return propose(proposal, since, signal)
    const enqueue = capabilitiesOfLedger(init.cached(group)).batches ? inBatches : oneByOne
    return enqueue.pendingCount >= MAX_QUEUED ? BUSY : enqueue(() => propose(proposal, since, signal))
  }

  return async (from, proposal, signal) => {
    const waits = waiting.get(from) ?? 0
    if (waits >= MAX_QUEUED_PER_NODE) return BUSY
    waiting.set(from, waits + 1)
    return serve(from, proposal, signal).finally(() => {
      const left = waiting.get(from)! - 1
      if (left > 0) waiting.set(from, left)
      else waiting.delete(from)
    })
  }
}

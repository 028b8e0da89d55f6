import pLimit from 'p-limit'
import { type Address, FleetError, type Millis, type NodeId, type Plan, toFleetError } from '../../protocol/index.ts'
import {
  type Action,
  decodeOutcome,
  decodeProposal,
  encodeOutcome,
  encodeProposal,
  isDelegated,
  type LedgerValue,
  type ProposerOutcome,
  refusedInVain,
} from '../../rollout/index.ts'
import { timeLimit } from '../base/time-limit.ts'
import type { Network } from '../network/index.ts'

const SERVICE = 'ledger-propose'
/** How long a proposal waits at a delegate for those before it, until it comes to nothing. Milliseconds. */
const WAIT = 8_000
/** How long the delegate then tries. */
const TRY = 8_000
/** Who hears nothing for so long turns to the next voter. Longer than a delegate takes that answers at all: one that is only busy is not to get company. */
const PATIENCE = 25_000
/** How long a voter is passed over that did not answer, or reached no majority. */
const PASSED_OVER = 60_000
/** Proposals that wait at one daemon. */
const MAX_WAITING = 256
/** And of one host: it has a few layers, and must not keep all others waiting. */
const MAX_WAITING_OF_ONE = 4
/** How often it is looked whether the voter that is waited for is still a member that is there. */
const LOOK_EVERY = 1_000

/**
 * One voter proposes for the whole group: the distinguished proposer of Paxos (Lamport, "Paxos Made Simple", §2.4). Proposals of many nodes outbid
 * each other, and come to nothing where voters are slow; those of one wait for one another. That is for speed alone: where no voter does it,
 * each node proposes by itself, and two that do it at once are as safe as any two proposers.
 */
export interface Delegate {
  /** Has the first voter that is here propose it. Undefined where this node has to do so itself. */
  propose(value: LedgerValue, action: Action, signal: AbortSignal): Promise<ProposerOutcome | undefined>
}

export function createDelegate(init: {
  readonly network: Network
  /** Whether a node is there to be asked, as far as this one knows. */
  readonly isHere: (node: NodeId) => boolean
  readonly addresses: (node: NodeId) => readonly Address[]
  /** Whether this node votes for the group. */
  readonly votesFor: (group: string) => Promise<boolean>
  /** By this node itself. */
  readonly propose: (group: string, action: Action, signal: AbortSignal) => Promise<ProposerOutcome>
  /** The plan that a value is about, where it is known here. */
  readonly planOf: (value: LedgerValue) => Plan | undefined
  readonly now: () => Millis
}): Delegate {
  const { network, now } = init
  const passedOverAt = new Map<NodeId, Millis>()
  const inTurn = pLimit(1)
  const waiting = new Map<NodeId, number>()
  /** By group: what was committed last by way of this node. */
  const committed = new Map<string, { readonly value: LedgerValue; readonly at: Millis }>()

  const proposeFor = async (group: string, action: Action, since: Millis, signal: AbortSignal): Promise<Uint8Array> => {
    const vain = refusedInVain(committed.get(group), action, init.planOf, now())
    if (vain !== undefined) return encodeOutcome(vain)
    if (now() - since > WAIT) return encodeOutcome(BUSY)
    const began = now()
    const outcome = await init.propose(group, action, timeLimit(TRY, signal))
    // Others may reach those that this node does not.
    if (outcome.type === 'no-quorum') throw new FleetError('no-quorum', outcome.reason)
    // As old as the question: a newer one may have been committed while it was answered.
    committed.set(group, { value: outcome.value, at: began })
    return encodeOutcome(outcome)
  }

  network.serve(SERVICE, async (from, body, signal) => {
    const { group, action } = decodeProposal(body)
    if (!(await init.votesFor(group)))
      throw new FleetError('refused', `this daemon is no voter of group ${group}, and proposes for nobody else`)
    const waits = waiting.get(from) ?? 0
    if (inTurn.pendingCount >= MAX_WAITING || waits >= MAX_WAITING_OF_ONE) return encodeOutcome(BUSY)
    waiting.set(from, waits + 1)
    const since = now()
    return inTurn(() => proposeFor(group, action, since, signal)).finally(() => {
      const left = waiting.get(from)! - 1
      if (left > 0) waiting.set(from, left)
      else waiting.delete(from)
    })
  })

  const isAskable = (voter: NodeId): boolean =>
    init.isHere(voter) && now() - (passedOverAt.get(voter) ?? Number.NEGATIVE_INFINITY) > PASSED_OVER

  /** Rejects when the voter does not answer in time, or is found to be gone. */
  const ask = async (voter: NodeId, proposal: Uint8Array, signal: AbortSignal): Promise<ProposerOutcome> => {
    const gone = new AbortController()
    const watch = setInterval(() => {
      if (!init.isHere(voter)) gone.abort()
    }, LOOK_EVERY)
    try {
      const given = { signal: timeLimit(PATIENCE, signal, gone.signal), addresses: init.addresses(voter) }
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
        if (!isAskable(voter)) continue
        try {
          return await ask(voter, proposal, signal)
        } catch (error) {
          // Also where the caller had less patience: it would ask the same one for ever.
          passedOverAt.set(voter, now())
          if (signal.aborted) return { type: 'no-quorum', reason: toFleetError(error).message }
        }
      }
      return undefined
    },
  }
}

const BUSY: ProposerOutcome = { type: 'no-quorum', reason: 'the voter that proposes for the group is busy' }

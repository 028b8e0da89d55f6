import * as z from 'zod'
import { capabilitiesOf, FleetError, fields, LIMITS, type NodeId, toFleetError } from '../../../protocol/index.ts'
import { type ChooseVoters, chooseWithoutSilent, type Electorate, withGone } from '../../../rollout/index.ts'
import { timeLimit } from '../../base/time-limit.ts'
import { nextTurn } from '../../base/turns.ts'
import { defineRpc, message } from '../../network/rpc/define.ts'
import { abstentionOf } from '../client/voter-rpc.ts'
import type { LedgerContext } from '../context.ts'
import type { LedgerTable } from '../group-ledgers.ts'
import type { LedgerMembers } from '../members.ts'
import type { AcceptedOffers } from './accepted-offers.ts'

export const groupAndEpoch = message(z.tuple([fields.label, fields.counter]), LIMITS.name * 2)
/** The RPC that invites a node to vote in a group's next epoch. Any response but `true` declines. */
const OFFER = defineRpc('voter-offer', {
  request: groupAndEpoch,
  response: message(z.boolean().catch(false), LIMITS.name),
})
export const REQUEST_TIMEOUT_MS = 2_000
/** How long a proposal to change the voters may take. */
export const CHANGE_TIMEOUT_MS = 5_000

/** A member that cannot be a voter of the next epoch. */
export interface Declined {
  /** False if the member did not answer, in which case asking again may help. */
  readonly answered: boolean
  readonly reason: string
}

/**
 * Asks members for consent before making them voters. Being listed as alive is not enough: if the new voters were
 * leaving, had just died or could not write to disk, the ledger would be stuck, with the old epoch ended and the new
 * one unable to start.
 */
export interface VoterOffers {
  /**
   * Invites the members that `choose` picks to become voters. Adds those that do not accept to `declined` and picks
   * again, until all reachable picks accept. Returns the new voter set, or undefined if it would shrink only because
   * members did not answer.
   */
  agree(
    electorate: Electorate & { readonly epoch: number },
    choose: ChooseVoters,
    declined: Map<NodeId, Declined>,
    signal: AbortSignal,
  ): Promise<readonly NodeId[] | undefined>
  /** Sets whether this node is leaving the fleet. A leaving node declines all requests to become a voter. */
  setLeaving(isLeaving: boolean): void
  isLeaving(): boolean
}

export function assertKnownGroup(group: string, members: Pick<LedgerMembers, 'isGroup'>): void {
  if (!members.isGroup(group))
    throw new FleetError(
      'refused',
      `the node cannot take part in changing the voters of group ${group}: it does not know that group`,
    )
}

export function createVoterOffers(context: LedgerContext, groups: LedgerTable, accepted: AcceptedOffers): VoterOffers {
  const { network, directory, members, now } = context
  let isLeaving = false

  OFFER.serve(network, async ([group, epoch]) => {
    assertKnownGroup(group, members)
    if (isLeaving) return false
    await accepted.add(group, epoch, now())
    return true
  })

  async function ask(node: NodeId, group: string, epoch: number, outer: AbortSignal): Promise<Declined | undefined> {
    const signal = timeLimit(REQUEST_TIMEOUT_MS, outer)
    try {
      await groups.of(group).quorum.probe(node, signal)
      // A fleetd 0.1 node does not support the offer RPC, so the probe alone shows that it can vote.
      if (node === network.self || !capabilitiesOf(directory.find(node)).takesVoterOffers) return undefined
      const accepts = await OFFER.call(network, node, [group, epoch], signal, members.addresses(node))
      return accepts ? undefined : { answered: true, reason: 'it is also leaving the fleet' }
    } catch (error) {
      const failure = toFleetError(error)
      const isUnable = failure.code === 'no-space' || abstentionOf(failure) !== undefined
      return { answered: isUnable, reason: failure.message }
    }
  }

  return {
    async agree(electorate, choose, declined, signal) {
      const { group, epoch, candidates } = electorate
      for (;;) {
        signal.throwIfAborted()
        const refused = [...declined].flatMap(([node, { answered }]) => (answered ? [node] : []))
        const silent = [...declined.keys()].filter(node => !refused.includes(node))
        const voters = chooseWithoutSilent(choose, withGone(electorate, refused), silent)
        if (voters === undefined) return undefined
        const asked = candidates.filter(({ node, here }) => here && voters.includes(node))
        await Promise.all(
          asked.map(async ({ node }) => {
            const refusal = await ask(node, group, epoch, signal)
            if (refusal !== undefined) declined.set(node, refusal)
          }),
        )
        if (!voters.some(node => declined.has(node))) return voters
        // Yield to the event loop, because requests can fail instantly and there may be thousands of members to try.
        await nextTurn()
      }
    },
    setLeaving(leaving) {
      isLeaving = leaving
    },
    isLeaving: () => isLeaving,
  }
}

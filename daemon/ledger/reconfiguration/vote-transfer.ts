import { FleetError, type NodeId } from '../../../protocol/index.ts'
import {
  changeOfVoters,
  type Electorate,
  type LedgerValue,
  nextLeaveStep,
  votersAfterLeave,
  withGone,
} from '../../../rollout/index.ts'
import { pause, timeLimit } from '../../base/time-limit.ts'
import type { LedgerContext } from '../context.ts'
import type { LedgerTable } from '../group-ledgers.ts'
import { hasOfferExpired } from '../legacy/offer-expiry.ts'
import type { AcceptedOffer } from './accepted-offers.ts'
import { CHANGE_TIMEOUT_MS, type Declined, type VoterOffers } from './voter-offers.ts'
import type { VoterWithdrawals } from './voter-withdrawals.ts'

const READ_TIMEOUT_MS = 3_000
const RETRY_MS = 200
/** How many times unresponsive but live members are invited to vote, before a smaller voter set is tried. */
const MAX_OFFERS = 3

export interface VoteTransferInit extends LedgerContext {
  readonly groups: LedgerTable
  readonly offers: VoterOffers
  readonly withdrawals: VoterWithdrawals
  readonly electorate: (value: LedgerValue) => Electorate
  readonly nameOf: (node: NodeId) => string
}

/**
 * Hands this node's role as a voter to another member. Resolves once this node is not a voter and cannot become one,
 * and the remaining voters have the ledger. Throws `no-quorum`, or `refused` if no other member can vote.
 */
export async function transferVote(
  init: VoteTransferInit,
  group: string,
  offer: AcceptedOffer | undefined,
  signal: AbortSignal,
): Promise<void> {
  const { network, groups, withdrawals } = init
  const { quorum } = groups.of(group)
  let offeredIn = offer?.epoch ?? 0
  let attempts = 0
  for (; !signal.aborted; await pause(RETRY_MS, signal)) {
    const value = await groups.read(group, timeLimit(READ_TIMEOUT_MS, signal))
    if (value === null && !quorum.isMajorityAlive()) break
    if (value === null) continue
    // `offeredIn` is the epoch in which this node agreed to become a voter. Cap it at the ledger's epoch, so that a
    // bogus future epoch cannot keep this node from leaving.
    offeredIn = Math.min(offeredIn, value.epoch)
    if (!withdrawals.isSupported(value) && hasOfferExpired(offer, init.now())) offeredIn = 0
    const isVoter = nextLeaveStep(value, network.self, offeredIn) === 'hand-off'
    const newest = isVoter ? await proposeWithoutSelf(init, value, signal) : value
    const step = nextLeaveStep(newest, network.self, offeredIn)
    // Before leaving, send the ledger to all new voters. So far only a majority is sure to have it, and one more
    // failure could break that majority.
    if (step === 'leave') return quorum.install(newest, signal)
    if (step === 'withdraw') await withdrawals.request(newest, attempts++, signal)
  }
  const risk = attempts === 0 ? '' : ', and this host may still become a voter through a pending voter change'
  throw new FleetError('no-quorum', `too few voters of group ${group} responded to reach a quorum${risk}`)
}

/** Proposes a voter set without this node. Returns the newest known value, which on failure still lists this node. */
async function proposeWithoutSelf(
  init: VoteTransferInit,
  value: LedgerValue,
  signal: AbortSignal,
): Promise<LedgerValue> {
  const { group } = value
  const voters = await heirsOf(init, value, signal)
  init.log.info({ group, voters }, `changing the voters of group ${group}, because this host is leaving`)
  const change = changeOfVoters(value, voters)
  const outcome = await init.groups.propose(group, change, timeLimit(CHANGE_TIMEOUT_MS, signal))
  return outcome.type === 'no-quorum' ? value : outcome.value
}

async function heirsOf(init: VoteTransferInit, value: LedgerValue, signal: AbortSignal): Promise<readonly NodeId[]> {
  const { self } = init.network
  for (let attempt = 1; ; attempt++) {
    const declined = new Map<NodeId, Declined>()
    // On the last attempt, exclude unresponsive members. Shrinking the voter set is better than keeping this node in it
    // after the node has left.
    const choose = (electorate: Electorate) =>
      votersAfterLeave(attempt === MAX_OFFERS ? withGone(electorate, [...declined.keys()]) : electorate, self)
    const voters = await init.offers.agree({ ...init.electorate(value), epoch: value.epoch }, choose, declined, signal)
    if (voters !== undefined) return voters
    if (attempt === MAX_OFFERS || [...declined.values()].every(({ answered }) => answered)) {
      const why = [...declined].slice(0, 3).map(([node, { reason }]) => ` (${init.nameOf(node)}: ${reason})`)
      throw new FleetError('refused', `no other member can become a voter of group ${value.group}${why.join('')}`)
    }
    await pause(RETRY_MS, signal)
  }
}

import { type KeptVote, type Millis, type NodeId, toFleetError } from '../../../protocol/index.ts'
import {
  changeOfVoters,
  type Electorate,
  type LedgerValue,
  nextLeaveStep,
  nextVoters,
  withGone,
} from '../../../rollout/index.ts'
import { everySeconds } from '../../base/every.ts'
import { yieldIfBusy } from '../../base/round-budget.ts'
import { timeLimit } from '../../base/time-limit.ts'
import { mapInTurns } from '../../base/turns.ts'
import type { LedgerContext } from '../context.ts'
import type { LedgerTable } from '../group-ledgers.ts'
import { type AcceptedOffer, type AcceptedOffers, createAcceptedOffers } from './accepted-offers.ts'
import { electorateOf, groupsOf } from './electorate.ts'
import type { FirstVoterRole } from './first-voter.ts'
import { transferVote, type VoteTransferInit } from './vote-transfer.ts'
import { CHANGE_TIMEOUT_MS, createVoterOffers, type Declined } from './voter-offers.ts'
import { createVoterWithdrawals } from './voter-withdrawals.ts'

const RECONCILE_SECONDS = 2
/**
 * Voters take turns of this length to propose a voter change. If one cannot propose (it runs fleetd 0.1 or has a bad
 * disk), the next voter takes over.
 */
const TURN_MS = 4_000
/** The delay before retrying a failed voter change. */
const RETRY_MS = 6_000
/** The time limit for handing over this node's voter role when it leaves, and for a search for new voters. */
const TRANSFER_TIMEOUT_MS = 30_000

/** Maintains enough live voters in each group in which this node is a voter. */
export interface VoterUpkeep {
  /** Starts the periodic check that adds missing voters and replaces lost ones. */
  start(): void
  stop(): void
  /**
   * Transfers this node's voter roles to other members before the node leaves. `successor` is this node's replacement
   * host. Throws `no-quorum`, or `refused` if no other member can vote. After an error, the node may stay in the fleet.
   */
  transferVotes(successor: NodeId | undefined, signal: AbortSignal): Promise<void>
  /**
   * Like `transferVotes`, for a node that leaves even if the transfer fails. Logs and returns the groups in which its voter
   * role could not be handed over. Repeated calls share one attempt.
   */
  leave(): Promise<readonly KeptVote[]>
}

interface Upkeep extends VoteTransferInit {
  /** When this node will propose each group's pending voter change. Infinity while the proposal is in progress. */
  readonly dueAt: Map<string, number>
  /** For each group, the time at which this node became unable to vote, for example through a failed disk write. */
  readonly unableSince: Map<string, number>
  readonly stopped: AbortSignal
}

export function createVoterUpkeep(
  node: LedgerContext,
  groups: LedgerTable,
  firstVoterRole: FirstVoterRole,
  replaceAfterMs: number,
): VoterUpkeep {
  const { trust, directory, now, log } = node
  const accepted = createAcceptedOffers(node.dataDir)
  const offers = createVoterOffers(node, groups, accepted)
  const isRevoked = (id: NodeId): boolean => trust.authority()?.revoked.has(id) === true
  const startedAt: Millis = now()
  const electorate = (value: LedgerValue, successor?: NodeId): Electorate =>
    electorateOf({ directory, isRevoked, startedAt, replaceAfterMs, now }, value, successor)
  const stopping = new AbortController()
  const upkeep: Upkeep = {
    ...node,
    groups,
    offers,
    withdrawals: createVoterWithdrawals(node, groups),
    electorate,
    nameOf: id => directory.find(id)?.name ?? id,
    dueAt: new Map(),
    unableSince: new Map(),
    stopped: stopping.signal,
  }
  let stopReviewing: (() => void) | undefined
  let left: Promise<readonly KeptVote[]> | undefined

  async function transferAll(successor: NodeId | undefined, signal: AbortSignal) {
    offers.setLeaving(true)
    // First hand over the role of first voter of new ledgers. Otherwise a new ledger could be created on this node
    // after the code below has listed the groups in which it is a voter.
    await firstVoterRole.leave(successor)
    const transfer = { ...upkeep, electorate: (value: LedgerValue) => electorate(value, successor) }
    const offered = await accepted.all().catch(error => {
      log.warn({ err: error }, 'failed to read which groups this node agreed to vote in; checking all groups instead')
      return new Map<string, AcceptedOffer>(
        [...groupsOf(node)].map(group => [group, { epoch: Number.POSITIVE_INFINITY }]),
      )
    })
    const affected = new Set([...votedGroups(upkeep), ...offered.keys()])
    const failure = (group: string) =>
      transferVote(transfer, group, offered.get(group), timeLimit(TRANSFER_TIMEOUT_MS, signal)).then(
        () => [],
        (error: unknown) => [{ group, error: toFleetError(error) }],
      )
    return Promise.all([...affected].map(failure)).then(failures => failures.flat())
  }

  async function leave(): Promise<readonly KeptVote[]> {
    const failures = await transferAll(undefined, new AbortController().signal)
    for (const { group, error } of failures)
      log.warn(
        { group },
        `this host is leaving without transferring its voter role to another member: ${error.message}; keep this host's data directory`,
      )
    return failures.map(({ group, error }) => ({ group, reason: error.message }))
  }

  return {
    start() {
      stopReviewing = everySeconds(RECONCILE_SECONDS, async () => {
        await yieldIfBusy()
        void firstVoterRole.spread()
        await yieldIfBusy()
        forgetSettledOffers(upkeep, accepted)
        mapInTurns(votedGroups(upkeep), group => {
          if (!offers.isLeaving() && !stopping.signal.aborted) reconcile(upkeep, group)
        }).catch(error =>
          log.error({ err: error }, 'failed to check whether any ledger voters need to be added or replaced'),
        )
      })
    },
    stop() {
      stopReviewing?.()
      stopping.abort()
    },
    async transferVotes(successor, signal) {
      const [failure] = await transferAll(successor, signal)
      if (failure === undefined) return
      offers.setLeaving(left !== undefined)
      if (left === undefined) firstVoterRole.stay()
      throw failure.error
    },
    leave: () => (left ??= leave()),
  }
}

/** Lists the groups whose last known voters include this node, among all groups that exist or are in use here. */
function votedGroups(upkeep: Upkeep): string[] {
  const { network, groups, handovers } = upkeep
  return [...new Set([...groupsOf(upkeep), ...groups.used()])].filter(group => {
    const { voters, epoch } = groups.of(group).view.lastVoters()
    const inherited = handovers.inherited(group)
    const heirs = inherited !== undefined && inherited.epoch > epoch ? inherited.voters : []
    return voters.includes(network.self) || heirs.includes(network.self)
  })
}

/**
 * Forgets this node's agreements to become a voter once they can no longer take effect. While one is on record, this
 * node needs a quorum of that group to leave the fleet.
 */
function forgetSettledOffers({ network, groups, log }: Upkeep, accepted: AcceptedOffers): void {
  const isSettled = (group: string, epoch: number): boolean => {
    const value = groups.known(group)
    return value !== undefined && nextLeaveStep(value, network.self, epoch) === 'leave'
  }
  accepted
    .forget(isSettled)
    .catch(error =>
      log.debug({ err: error }, "failed to delete obsolete records of this node's agreements to become a voter"),
    )
}

/** Proposes any change that the group's voter set needs, once it is this voter's turn. */
function reconcile(upkeep: Upkeep, group: string): void {
  const { network, groups, dueAt, now, log } = upkeep
  groups.follow(group)
  upkeep.withdrawals.observe(group)
  const value = groups.known(group)
  if (value === undefined || dueAt.get(group) === Number.POSITIVE_INFINITY) return
  checkOwnVote(upkeep, value)
  const electorate = withoutSelfIfUnable(upkeep, upkeep.electorate(value))
  const wanted = nextVoters(electorate)
  if (!value.voters.includes(network.self) || wanted === undefined) return void dueAt.delete(group)
  const isHere = (voter: NodeId): boolean => electorate.candidates.some(({ node, here }) => here && node === voter)
  const turn = value.voters.slice(0, value.voters.indexOf(network.self)).filter(isHere).length
  if (!dueAt.has(group)) dueAt.set(group, now() + turn * TURN_MS)
  if (now() < dueAt.get(group)!) return
  dueAt.set(group, Number.POSITIVE_INFINITY)
  void change(upkeep, value, electorate, wanted)
    .catch(error => log.debug({ group, err: error }, "failed to change the voters of the group's ledger"))
    .then(() => (groups.known(group)?.epoch === value.epoch ? dueAt.set(group, now() + RETRY_MS) : dueAt.delete(group)))
}

function checkOwnVote({ network, groups, unableSince, stopped, now }: Upkeep, value: LedgerValue): void {
  const { group } = value
  const ledger = groups.of(group)
  ledger.quorum.probe(network.self, stopped).then(
    () => unableSince.delete(group),
    () => {
      unableSince.set(group, unableSince.get(group) ?? now())
      // This node cannot vote, perhaps because it lost its state. Try to restore the state from the other voters now,
      // since an idle ledger's next poll may be a minute away.
      ledger.useVotersOf(value)
    },
  )
}

/**
 * Marks this node for replacement as a voter once it has been unable to vote for a while. The other voters still see
 * this node as alive, so they would not replace it on their own.
 */
function withoutSelfIfUnable({ network, unableSince, now }: Upkeep, electorate: Electorate): Electorate {
  const { group, replaceAfterMs } = electorate
  if (now() - (unableSince.get(group) ?? now()) < replaceAfterMs / 4) return electorate
  return withGone(electorate, [network.self])
}

/**
 * Probes the voters that are listed as absent, and returns whether any answers. This is checked before the voter set
 * shrinks, because overloaded hosts wrongly mark peers as failed.
 */
async function hasAbsentVoterAnswered({ groups }: Upkeep, electorate: Electorate): Promise<boolean> {
  const { group, voters, candidates, isGone } = electorate
  // A voter that has left, or was revoked or written off, must be removed whatever the probes show, so skip them.
  if (voters.some(isGone)) return false
  const absent = candidates.filter(({ node, here }) => !here && voters.includes(node))
  const probes = absent.map(({ node }) => groups.of(group).quorum.probe(node, timeLimit(CHANGE_TIMEOUT_MS)))
  return (await Promise.allSettled(probes)).some(({ status }) => status === 'fulfilled')
}

async function change(
  upkeep: Upkeep,
  value: LedgerValue,
  electorate: Electorate,
  wanted: readonly NodeId[],
): Promise<void> {
  const { group, epoch } = value
  const { groups, offers, nameOf, log } = upkeep
  const signal = timeLimit(TRANSFER_TIMEOUT_MS)
  // Cancel the search for voters on shutdown. Otherwise each request would fail at once, and the search would go on to
  // try every member.
  const searching = timeLimit(TRANSFER_TIMEOUT_MS, upkeep.stopped)
  await yieldIfBusy()
  const voters = await offers.agree({ ...electorate, epoch }, nextVoters, new Map<NodeId, Declined>(), searching)
  if (voters === undefined) return
  if (voters.length < value.voters.length && (await hasAbsentVoterAnswered(upkeep, electorate))) return
  // Recheck that the change is needed: asking members to become voters took seconds, during which an absent voter may
  // have returned.
  const stillDue = nextVoters(withoutSelfIfUnable(upkeep, upkeep.electorate(value)))
  if (stillDue === undefined || Math.min(stillDue.length, value.voters.length) > wanted.length) return
  const instead = electorate.voters.filter(node => !voters.includes(node))
  const without = instead.length === 0 ? '' : `, without ${instead.map(nameOf).join(', ')}`
  log.info(
    { group, voters, instead },
    `changing the ledger of group ${group} to have ${voters.length} voters${without}`,
  )
  const outcome = await groups.propose(group, changeOfVoters(value, voters), timeLimit(CHANGE_TIMEOUT_MS))
  if (outcome.type === 'committed') await groups.of(group).quorum.install(outcome.value, signal)
}

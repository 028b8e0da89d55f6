import { type NodeId, openOrReuse, PLAN, type Plan, type Statement } from '../../protocol/index.ts'
import {
  createVoter,
  type LedgerAction,
  type LedgerValue,
  type ProposerOutcome,
  refersTo,
} from '../../rollout/index.ts'
import { timeLimit } from '../base/time-limit.ts'
import type { GossipVerdict } from '../network/index.ts'
import { createForwarder } from './client/forwarder.ts'
import { withVoterTime } from './client/proposal-server.ts'
import { createLedgerStats, type LedgerStats } from './client/stats.ts'
import type { LedgerContext } from './context.ts'
import { serveAnnouncements } from './gossip/announcements.ts'
import { serveNews } from './gossip/news.ts'
import { openAnnouncement, openSignedValue } from './gossip/signed-values.ts'
import { GroupLedger, type GroupLedgerDeps } from './group-ledger.ts'
import { genesisVoters } from './group-view.ts'
import { needsMemberProposers } from './legacy/member-proposers.ts'
import { createVoterStore } from './voter/store.ts'

/** The time limit for a read on behalf of a metered host, whose request times out after 5 s. */
const READ_FOR_METERED_MS = 3_000

/** Reads and writes the ledger of any group, and remembers the last value of each. */
export interface GroupLedgers {
  propose(group: string, action: LedgerAction, signal: AbortSignal): Promise<ProposerOutcome>
  /**
   * Performs a quorum read, and returns null if no majority answers within a minute. If this node does not know the
   * voters, it asks its neighbours.
   */
  read(group: string, signal: AbortSignal): Promise<LedgerValue | null>
  /** The last known value, which may be stale. Undefined until one is known. */
  known(group: string): LedgerValue | undefined
  /** Whether the group's last known ledger value refers to this plan, as either a current or a past plan. */
  isCurrent(plan: Statement<Plan>): boolean
  /** Starts to poll this group's ledger. False if it is polled already. */
  follow(group: string): boolean
  readonly stats: Readonly<LedgerStats>
}

/** Holds the `GroupLedger` of each group. */
export interface LedgerTable extends GroupLedgers {
  of(group: string): GroupLedger
  has(group: string): boolean
  /** Lists the groups whose voters this node has looked up. */
  used(): readonly string[]
  /** Lists the groups for which this node has stored a ledger or may be about to store one. */
  begun(): Promise<readonly string[]>
  /** Handles a gossiped signed value. */
  gossip(message: Uint8Array): GossipVerdict
  /** Handles a short gossip message that identifies a new signed ledger value, and may carry it as a delta. */
  hear(message: Uint8Array, from: NodeId): GossipVerdict
  /** Loads this node's stored voter state, and returns the groups in which it is or was a voter. */
  restore(): Promise<readonly string[]>
  stop(): void
}

/** Creates the table of group ledgers. It registers RPC services, so call it before the network starts. */
export function createLedgerTable(context: LedgerContext, onValue: GroupLedgerDeps['onValue']): LedgerTable {
  const { dataDir, network, trust, members, plans, validator, latest, fleetClock, log } = context
  const { self } = network
  const ledgers = new Map<string, GroupLedger>()
  const known = (group: string): LedgerValue | undefined => ledgers.get(group)?.view.value
  const stopping = new AbortController()
  const mayWrite = (voters: readonly NodeId[]): boolean =>
    voters.includes(self) || needsMemberProposers(members, voters)
  // Do not recheck a stored plan's signers. They were authorized when the plan was accepted, but may since have been
  // removed from the policy.
  const openStoredPlan = (bytes: Uint8Array): Statement<Plan> => openOrReuse(PLAN, trust.demand().fleet, bytes)
  const store = createVoterStore(dataDir, openStoredPlan, log)
  const voterContext = {
    self,
    plan: plans.get,
    genesisVoters: (group: string) => genesisVoters(trust, group),
    planRejection: (plan: Statement<Plan>) => validator.checkStart(plan)?.reason,
    now: latest,
    recovered: (group: string) => ledgers.get(group)?.view.recovery?.first,
  }
  const deps: GroupLedgerDeps = {
    ...context,
    onValue,
    store,
    mayWrite,
    stats: createLedgerStats(),
    voter: createVoter(voterContext, store, openStoredPlan),
    forward: createForwarder(context, { mayWrite, known, baseOf: group => of(group).announcements.newest() }),
    startedAt: performance.now(),
    stopping: stopping.signal,
  }

  function of(group: string): GroupLedger {
    if (!ledgers.has(group)) ledgers.set(group, new GroupLedger(group, deps))
    return ledgers.get(group)!
  }
  const used = (): string[] => [...ledgers.keys()].filter(group => of(group).view.isUsed)

  serveNews(network, async (group, asker) => {
    // A metered host asks nobody else, and this host may hold no value of its group's ledger.
    if (members.dependsOnSelf(asker) && members.isGroup(group))
      await of(group).read(timeLimit(READ_FOR_METERED_MS, stopping.signal))
    return ledgers.get(group)?.news
  })
  serveAnnouncements(network, group => ledgers.get(group)?.announcements)

  return {
    of,
    has: group => ledgers.has(group),
    known,
    stats: deps.stats,
    async propose(group, action, signal) {
      // Another member's action gets its time from the voter that proposes it.
      if (known(group)?.voters.includes(self)) await fleetClock.settle(signal)
      return of(group).propose(fleetClock.offset() === 0 ? action : withVoterTime(action, fleetClock.now(), 0), signal)
    },
    read: (group, signal) => of(group).read(signal),
    follow: group => of(group).follow(),
    used,
    begun: async () => [...(await store.groups()), ...used()],
    isCurrent({ id, body }) {
      const value = known(body.group)
      return value !== undefined && refersTo(value, id)
    },
    gossip(message) {
      const signed = openSignedValue(deps, message)
      if (typeof signed === 'string') return signed
      const { group } = signed.value
      return members.isGroup(group) && of(group).receive(signed) ? 'accept' : 'ignore'
    },
    hear(message, from) {
      const announcement = openAnnouncement(deps, message)
      if (typeof announcement === 'string') return announcement
      const { group } = announcement.body
      return members.isGroup(group) && of(group).hear(announcement, from) ? 'accept' : 'ignore'
    },
    async restore() {
      const groups = await store.groups()
      for (const group of groups) await of(group).restore()
      return groups
    },
    stop() {
      stopping.abort()
      for (const ledger of ledgers.values()) ledger.stop()
    },
  }
}

import type { Logger } from 'pino'
import {
  type Authority,
  type Digest,
  eraOf,
  FleetError,
  genesisVotersOf,
  type Millis,
  type NodeId,
  open,
  openSentPlan,
  PLAN,
  type Plan,
  type Random,
  type Recovery,
  type Statement,
  toFleetError,
} from '../../protocol/index.ts'
import {
  createLedgerClient,
  createVoter,
  decodeReply,
  encodeRequest,
  genesis,
  isNewer,
  type LedgerAction,
  type LedgerClient,
  type LedgerValue,
  majorityOf,
  type Proposal,
  type ProposerOutcome,
  recovered,
  type VoterReply,
  type VoterRequest,
} from '../../rollout/index.ts'
import type { DataDir } from '../base/state/index.ts'
import { timeLimit } from '../base/time-limit.ts'
import type { Trust } from '../cluster/trust/index.ts'
import type { Network } from '../network/index.ts'
import type { CheckAsker } from './askers.ts'
import { createForwarder } from './forwarder.ts'
import type { LedgerMembers } from './members.ts'
import { createOwnVoter, type OwnVoterInit, type RecoveryReview } from './own-voter.ts'
import type { PlanValidator } from './plan-validator.ts'
import { createProposalServer } from './proposal-server.ts'
import { surveyVoters, type VoterSurvey } from './survey.ts'
import { serveVoter, VOTER_SERVICE } from './voter-server.ts'
import { createVoterStore } from './voter-store.ts'

const REQUEST_TIMEOUT_MS = 2_000
/** How often a proposal follows the ledger to other voters. */
const MAX_MOVES = 3

/** The CASPaxos register of each group: this node's voter, and a client that reaches a majority of the voters. */
export interface Registers {
  propose(group: string, action: LedgerAction, signal: AbortSignal): Promise<ProposerOutcome>
  /** A quorum read. Null if too few voters answer. */
  read(group: string, signal: AbortSignal): Promise<LedgerValue | null>
  /** Sends future requests to the voters that this value names, if its epoch is newer. Hearsay may be untrue. */
  useVotersOf(value: LedgerValue, source?: 'hearsay'): void
  /** The voters that requests go to, and their epoch. Empty if no policy names voters for the group. */
  lastVoters(group: string): Pick<LedgerValue, 'voters' | 'epoch'>
  /** The first value of the epoch whose voters are asked. Undefined while those are the policy's genesis voters. */
  epochStart(group: string, only?: 'verified'): LedgerValue | undefined
  /** Loads this node's stored voter state, and returns the groups that it votes or voted for. */
  restore(): Promise<readonly string[]>
  /** The groups whose last known voters include this node, among `groups` and those that it has used. */
  votedGroups(groups: Iterable<string>): readonly string[]
  /** Whether a majority of the last known voters is alive according to the member list. */
  isMajorityAlive(group: string): boolean
  /** Throws unless the node answers and is able to vote, whether or not it is a voter now. */
  probe(node: NodeId, group: string, signal: AbortSignal): Promise<void>
  /** Gives a committed value to each live voter that it names and that lacks its epoch. Failures are only logged. */
  install(value: LedgerValue, signal: AbortSignal): Promise<void>
  /** Applies an operator's recovery, which must be stored already. False if it is not new. */
  acceptRecovery(recovery: Recovery, review?: RecoveryReview): boolean
  /** Each recovery begins an era. A value of a later era is unusable until this node has stored that recovery. */
  isKnownEra(value: LedgerValue): boolean
  /**
   * Asks each voter separately for its state, starting from the newest of `heard` and what this node knows. Throws
   * `refused` if a voter has applied a recovery that this node lacks.
   */
  survey(group: string, heard: LedgerValue | undefined, signal: AbortSignal): Promise<VoterSurvey>
}

/** Throws `refused` if no policy names voters for the group. */
function genesisVoters(authority: Authority, group: string): readonly NodeId[] {
  const voters = genesisVotersOf(authority, group)
  if (voters === undefined)
    throw new FleetError('refused', `the policy names no voters for group ${group}; sign a policy that does`)
  return voters
}

export interface RegistersInit {
  readonly network: Network
  readonly trust: Trust
  readonly dataDir: Pick<DataDir, 'ledger' | 'readFile' | 'writeDurably'>
  readonly checkAsker: CheckAsker
  /** What the cache, which is built on these registers, does for them. */
  readonly cache: Pick<OwnVoterInit, 'witness'> & {
    read(group: string, signal: AbortSignal): Promise<unknown>
    known(group: string): LedgerValue | undefined
    /** This node has committed a value for another. */
    announce(value: LedgerValue): void
    /** Has a quorum read made soon, because this node was made a voter or has lost its state. */
    verifySoon(group: string): void
  }
  readonly members: LedgerMembers
  readonly plans: {
    get(id: Digest): Statement<Plan> | undefined
    /** A plan that a ledger has started is not checked against later policies. */
    isCurrent(plan: Statement<Plan>): boolean
  }
  readonly validator: Pick<PlanValidator, 'checkStart' | 'auditForged'>
  readonly now: () => Millis
  /** The trusted clock, by which the voter decides whether a plan has expired. */
  readonly latest: () => Millis
  readonly random: Random
  readonly log: Logger
}

export function createRegisters(init: RegistersInit): Registers {
  const { network, trust, members, plans, validator, cache, random, now, log } = init
  const { self } = network
  const clients = new Map<string, LedgerClient>()
  const recoveries = new Map<string, LedgerValue>()
  const reviews = new Map<string, ReturnType<OwnVoterInit['recovery']>>()
  const isKnownEra = ({ group, epoch }: LedgerValue): boolean =>
    eraOf(epoch) <= eraOf(recoveries.get(group)?.epoch ?? 0)
  const votersOf = (group: string): readonly NodeId[] => genesisVoters(trust.demand(), group)
  /** In fleetd 0.1 every member is a proposer, and its voters do not propose everything for others. */
  const mayWrite = (voters: readonly NodeId[]): boolean => voters.includes(self) || voters.some(members.isOldRelease)
  // A stored plan's signers were authorized when it was accepted. The operators may have changed since.
  const openStoredPlan = (bytes: Uint8Array): Statement<Plan> => open(PLAN, trust.demand().fleet, bytes)
  const store = createVoterStore(init.dataDir, openStoredPlan, log)
  const context = {
    self,
    plan: plans.get,
    genesisVoters: votersOf,
    planRejection: (plan: Statement<Plan>) => validator.checkStart(plan)?.reason,
    now: init.latest,
    recovered: (group: string) => recoveries.get(group),
  }
  const voter = createOwnVoter({
    ...{ self, store, members, ask, log },
    voter: createVoter(context, store, openStoredPlan),
    witness: cache.witness,
    recovery: group => reviews.get(group),
    onMoved: first => client(first.group).believe(first),
    votersOf: group => lastVoters(group).voters,
  })
  const forward = createForwarder({ network, members, mayWrite, now })

  async function askAnyEra(to: NodeId, request: VoterRequest, signal: AbortSignal): Promise<VoterReply> {
    if (to === self) return voter.answer(request)
    const options = { signal: timeLimit(REQUEST_TIMEOUT_MS, signal), addresses: members.addresses(to) }
    return decodeReply(await network.request(to, VOTER_SERVICE, encodeRequest(request), options))
  }

  async function ask(to: NodeId, request: VoterRequest, signal: AbortSignal): Promise<VoterReply> {
    const reply = await askAnyEra(to, request, signal)
    if (reply.type === 'moved' && !isKnownEra(reply.first))
      throw new FleetError('unavailable', 'the voter has applied a ledger recovery that this node has not received yet')
    return reply
  }

  function client(group: string): LedgerClient {
    let known = clients.get(group)
    if (known === undefined) {
      const first = genesis(group, votersOf(group))
      known = createLedgerClient({ self, genesis: first, plan: plans.get, send: ask, mayWrite, random, now })
      known.believe(recoveries.get(group) ?? first)
      clients.set(group, known)
    }
    return known
  }

  function lastVoters(group: string): Pick<LedgerValue, 'voters' | 'epoch'> {
    const authority = trust.authority()
    const first = clients.get(group)?.believed() ?? recoveries.get(group)
    return first ?? { epoch: 1, voters: (authority && genesisVotersOf(authority, group)) ?? [] }
  }

  function useVotersOf(value: LedgerValue, source?: 'hearsay'): void {
    if (!isKnownEra(value)) return
    const { group } = value
    client(group).believe(value, source)
    if (source === undefined)
      voter.reconcile(value).catch(error => log.debug({ group, err: error }, 'failed to update the voter state'))
  }

  const runHere = ({ group, action }: Proposal, signal: AbortSignal): Promise<ProposerOutcome> =>
    action === null ? client(group).read(signal) : client(group).propose(action, signal)

  /** A read needs a voter's help only if the voters differ. A proposal made here at least finds where the ledger moved. */
  async function run({ group, action }: Proposal, signal: AbortSignal): Promise<ProposerOutcome> {
    for (let moves = 0; ; moves++) {
      const { epoch } = client(group).believed()
      const read = action === null ? await runHere({ group, action }, signal) : undefined
      const believed = client(group).believed()
      if (read !== undefined && (read.type !== 'no-quorum' || signal.aborted)) return read
      const { outcome, error } = await forward(believed, action, signal)
      if (outcome !== undefined && (outcome.type === 'no-quorum' || isKnownEra(outcome.value))) return outcome
      const own = read ?? (await runHere({ group, action }, signal))
      if (own.type !== 'no-quorum') return own
      if (client(group).believed().epoch === epoch || moves === MAX_MOVES || signal.aborted)
        return error === undefined || read !== undefined || mayWrite(believed.voters) ? own : { ...own, reason: error }
    }
  }

  serveVoter({
    ...{ network, voter, members, now, log },
    proposeFor: createProposalServer({
      ...{ self, now },
      checkAsker: init.checkAsker,
      votersOf: async group => (await voter.recall(group))?.first.voters ?? lastVoters(group).voters,
      async run(proposal, signal) {
        const outcome = await runHere(proposal, signal)
        if (outcome.type !== 'no-quorum') cache.announce(outcome.value)
        return outcome
      },
      cached: cache.known,
      planOf: ({ plan: id }) => (id === null ? undefined : plans.get(id)?.body),
    }),
    openPlan(bytes) {
      try {
        return openSentPlan(trust.demand(), bytes, plans.isCurrent)
      } catch (error) {
        validator.auditForged(bytes, toFleetError(error))
        throw error
      }
    },
    verifiedVoters: group => (members.isGroup(group) ? client(group).verified().voters : []),
    read: cache.read,
    onInstalled(first) {
      client(first.group).believe(first)
      cache.verifySoon(first.group)
    },
  })

  return {
    propose: (group, action, signal) => run({ group, action }, signal),
    async read(group, signal) {
      const outcome = await run({ group, action: null }, signal)
      return outcome.type === 'committed' ? outcome.value : null
    },
    votedGroups: groups =>
      [...new Set([...groups, ...clients.keys()])].filter(group => lastVoters(group).voters.includes(self)),
    isMajorityAlive(group) {
      const { voters } = lastVoters(group)
      return voters.filter(members.isAlive).length >= majorityOf(voters.length)
    },
    probe: async (to, group, signal) => void (await ask(to, { type: 'read', group, epoch: 1, peek: true }, signal)),
    async install(first, signal) {
      const { group } = first
      const install = (to: NodeId) =>
        ask(to, { type: 'install', group, first }, signal).catch(error =>
          log.debug({ group, voter: to, err: error }, 'failed to give the ledger to a new voter'),
        )
      await Promise.all(first.voters.filter(members.isAlive).map(install))
    },
    useVotersOf,
    lastVoters,
    epochStart(group, only) {
      const first = only === 'verified' ? clients.get(group)?.verified() : clients.get(group)?.believed()
      return first === undefined || first.epoch === 1 ? undefined : first
    },
    async restore() {
      const groups = await store.groups()
      for (const group of groups) {
        try {
          // Use only the epoch. The stored value may not have been committed, which only a quorum can tell.
          const first = (await voter.recall(group))?.first
          if (first !== undefined && isKnownEra(first)) client(group).believe(first)
        } catch (error) {
          log.error({ group, err: error }, `failed to load the voter state; this node cannot vote for group ${group}`)
        }
      }
      return groups
    },
    isKnownEra,
    acceptRecovery(body, review) {
      const first = recovered(body)
      if (first.epoch <= (recoveries.get(body.group)?.epoch ?? 0)) return false
      recoveries.set(body.group, first)
      reviews.set(body.group, review && { ...review, first })
      clients.get(body.group)?.believe(first)
      return true
    },
    async survey(group, heard, signal) {
      const kept = await voter.recall(group).catch(() => null)
      const known = [heard, clients.get(group)?.believed(), kept?.value, recoveries.get(group)].filter(
        value => value !== undefined && isKnownEra(value),
      )
      const newest = known.reduce((a, b) => (isNewer(b!, a!) ? b : a), genesis(group, votersOf(group)))!
      const found = await surveyVoters(newest, { ask: askAnyEra, isKnownEra }, signal)
      const hasLostState = found.hasLostState || (await store.lostUpTo(group).catch(() => 0)) > 0
      return { ...found, hasLostState, stored: kept?.value }
    },
  }
}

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
  decodeRequest,
  encodeReply,
  encodeRequest,
  genesis,
  type LedgerAction,
  type LedgerClient,
  type LedgerValue,
  majorityOf,
  type ProposerOutcome,
  recovered,
  type VoterReply,
  type VoterRequest,
  type VoterStore,
} from '../../rollout/index.ts'
import { createListeners } from '../base/listeners.ts'
import { timeLimit } from '../base/time-limit.ts'
import type { Trust } from '../cluster/trust/index.ts'
import type { Network } from '../network/index.ts'
import { createForwarder } from './forwarder.ts'
import type { LedgerMembers } from './members.ts'
import type { PlanValidator } from './plan-validator.ts'
import { alreadyRecoveredError } from './refusal-error.ts'

const SERVICE = 'ledger'
const REQUEST_TIMEOUT_MS = 2_000

/** The CASPaxos register of each group: this node's voter, and a client that reaches a majority of the voters. */
export interface Registers {
  propose(group: string, action: LedgerAction, signal: AbortSignal): Promise<ProposerOutcome>
  /** A quorum read. Null if too few voters answer. */
  read(group: string, signal: AbortSignal): Promise<LedgerValue | null>
  /** Sends future requests to the voters that this value names, if its epoch is newer. */
  useVotersOf(value: LedgerValue): void
  /** The first value of the epoch whose voters are asked. Undefined while those are the policy's genesis voters. */
  epochStart(group: string): LedgerValue | undefined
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
  /** The listener is called when a peer has made this node a voter of an epoch. */
  onInstalled(listener: (first: LedgerValue) => void): void
  /** Applies an operator's recovery, which must be stored already. False if it is not new. */
  acceptRecovery(recovery: Recovery): boolean
  /** Each recovery begins an era. A value of a later era is unusable until this node has stored that recovery. */
  isKnownEra(value: LedgerValue): boolean
  /**
   * Asks each voter separately for its state, starting from the newest of `heard` and what this node knows. Throws
   * `refused` if a voter has applied a recovery that this node lacks.
   */
  survey(group: string, heard: LedgerValue | undefined, signal: AbortSignal): Promise<VoterSurvey>
}

/** What the surviving nodes know of a group's ledger. */
export interface VoterSurvey {
  /** The newest value that any node has. */
  readonly newest: LedgerValue
  /** The voters and designated successors of that value that did not answer, each with its error. */
  readonly silent: ReadonlyMap<NodeId, string>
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
  readonly store: VoterStore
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
  const { network, trust, members, plans, validator, random, now, log } = init
  const clients = new Map<string, LedgerClient>()
  const recoveries = new Map<string, LedgerValue>()
  const installs = createListeners<[LedgerValue]>()
  const isKnownEra = ({ group, epoch }: LedgerValue): boolean =>
    eraOf(epoch) <= eraOf(recoveries.get(group)?.epoch ?? 0)
  const votersOf = (group: string): readonly NodeId[] => genesisVoters(trust.demand(), group)
  const voter = createVoter(
    {
      self: network.self,
      plan: plans.get,
      genesisVoters: votersOf,
      planRejection: plan => validator.checkStart(plan)?.reason,
      now: init.latest,
      recovered: group => recoveries.get(group),
    },
    {
      ...init.store,
      async save(group, state) {
        try {
          await init.store.save(group, state)
        } catch (error) {
          // After a failed write the voter cannot know which Paxos promises are durable (rollout/ledger/voter.ts).
          init.log.error(
            { err: error, group },
            `failed to store the voter state of group ${group}; this node stops voting until fleetd is restarted`,
          )
          throw error
        }
      },
    },
    // A stored plan's signers were authorized when it was accepted. The operators may have changed since.
    bytes => open(PLAN, trust.demand().fleet, bytes),
  )
  const openProposedPlan = (bytes: Uint8Array): Statement<Plan> => {
    try {
      return openSentPlan(trust.demand(), bytes, plans.isCurrent)
    } catch (error) {
      validator.auditForged(bytes, toFleetError(error))
      throw error
    }
  }
  network.serve(SERVICE, async (from, body) => {
    const request = decodeRequest(body, openProposedPlan)
    // Voter state is never deleted, so do not let a peer create it for made-up groups.
    if (request.type === 'install' && !members.isGroup(request.group)) {
      log.warn({ from, group: request.group }, `refused node ${from}'s request to vote for an unknown group`)
      throw new FleetError('refused', `unknown group ${request.group}: it has no members, and no policy names it`)
    }
    const reply = await voter.answer(request)
    if (request.type === 'install' && reply.type === 'installed') {
      // The sender may be a voter that leaves before its notice of the change arrives.
      if (lastVoters(request.group).includes(from)) client(request.group).believe(request.first)
      installs.emit(request.first)
    }
    return encodeReply(reply)
  })

  const askAnyEra = async (to: NodeId, request: VoterRequest, signal: AbortSignal): Promise<VoterReply> => {
    if (to === network.self) return voter.answer(request)
    const bounded = timeLimit(REQUEST_TIMEOUT_MS, signal)
    const body = encodeRequest(request)
    return decodeReply(await network.request(to, SERVICE, body, { signal: bounded, addresses: members.addresses(to) }))
  }
  const ask = async (to: NodeId, request: VoterRequest, signal: AbortSignal): Promise<VoterReply> => {
    const reply = await askAnyEra(to, request, signal)
    if (reply.type === 'moved' && !isKnownEra(reply.first))
      throw new FleetError('unavailable', 'the voter has applied a ledger recovery that this node has not received yet')
    return reply
  }

  const client = (group: string): LedgerClient => {
    let known = clients.get(group)
    if (known === undefined) {
      known = createLedgerClient({
        self: network.self,
        genesis: genesis(group, votersOf(group)),
        plan: plans.get,
        random,
        now,
        send: ask,
      })
      const first = recoveries.get(group)
      if (first !== undefined) known.believe(first)
      clients.set(group, known)
    }
    return known
  }

  /** Empty if no policy names voters for the group. */
  const lastVoters = (group: string): readonly NodeId[] => {
    const authority = trust.authority()
    const first = clients.get(group)?.believed() ?? recoveries.get(group)
    return first?.voters ?? (authority && genesisVotersOf(authority, group)) ?? []
  }

  const forwarder = createForwarder({
    network,
    isAlive: members.isAlive,
    hasFeature: members.hasFeature,
    addresses: members.addresses,
    votesFor: async group => (await voter.recall(group)) !== null,
    propose: (group, action, signal) => client(group).propose(action, signal),
    planOf: ({ plan: id }) => (id === null ? undefined : plans.get(id)?.body),
    now,
  })
  /** Undefined if this node must propose by itself, which includes an answer from an era that it does not know. */
  const forward = async (
    group: string,
    action: LedgerAction,
    signal: AbortSignal,
  ): Promise<ProposerOutcome | undefined> => {
    const outcome = await forwarder.propose(client(group).believed(), action, signal)
    return outcome === undefined || outcome.type === 'no-quorum' || isKnownEra(outcome.value) ? outcome : undefined
  }

  return {
    propose: async (group, action, signal) =>
      (await forward(group, action, signal)) ?? client(group).propose(action, signal),
    async read(group, signal) {
      const outcome = await client(group).read(signal)
      return outcome.type === 'committed' ? outcome.value : null
    },
    votedGroups: groups =>
      [...new Set([...groups, ...clients.keys()])].filter(group => lastVoters(group).includes(network.self)),
    isMajorityAlive(group) {
      const voters = lastVoters(group)
      return voters.filter(members.isAlive).length >= majorityOf(voters.length)
    },
    probe: async (to, group, signal) => void (await ask(to, { type: 'read', group, epoch: 1 }, signal)),
    async install(first, signal) {
      const { group } = first
      await Promise.all(
        first.voters
          .filter(members.isAlive)
          .map(to =>
            ask(to, { type: 'install', group, first }, signal).catch(error =>
              log.debug({ group, voter: to, err: error }, 'failed to give the ledger to a new voter'),
            ),
          ),
      )
    },
    onInstalled: installs.subscribe,
    useVotersOf(value) {
      if (isKnownEra(value)) client(value.group).believe(value)
    },
    epochStart(group) {
      const first = clients.get(group)?.believed()
      return first === undefined || first.epoch === 1 ? undefined : first
    },
    async restore() {
      const groups = await init.store.groups()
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
    acceptRecovery(body) {
      const first = recovered(body)
      if (first.epoch <= (recoveries.get(body.group)?.epoch ?? 0)) return false
      recoveries.set(body.group, first)
      clients.get(body.group)?.believe(first)
      return true
    },
    async survey(group, heard, signal) {
      const kept = await voter.recall(group).catch(() => null)
      let newest = genesis(group, votersOf(group))
      for (const value of [heard, clients.get(group)?.believed(), kept?.value, recoveries.get(group)])
        if (value !== undefined && isKnownEra(value) && isNewer(value, newest)) newest = value
      // A voter in a newer epoch names other voters, which must be asked too.
      for (;;) {
        const { epoch, voters, successors } = newest
        const asked = new Map([
          ...(successors ?? []).map(to => [to, epoch + 1] as const),
          ...voters.map(to => [to, epoch] as const),
        ])
        const silent = new Map<NodeId, string>()
        await Promise.all(
          [...asked].map(async ([to, of]) => {
            const reply = await askAnyEra(to, { type: 'read', group, epoch: of }, signal).catch(error => {
              silent.set(to, toFleetError(error).message)
            })
            const value = reply?.type === 'state' ? reply.value : reply?.type === 'moved' ? reply.first : newest
            if (!isKnownEra(value)) throw alreadyRecoveredError(group, to)
            if (isNewer(value, newest)) newest = value
          }),
        )
        if (newest.epoch === epoch && (newest.successors === null || successors !== null)) return { newest, silent }
      }
    },
  }
}

type Position = Pick<LedgerValue, 'epoch' | 'version'>

export const isNewer = (a: Position, b: Position): boolean =>
  a.epoch !== b.epoch ? a.epoch > b.epoch : a.version > b.version

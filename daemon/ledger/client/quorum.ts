import type { NodeId } from '../../../protocol/index.ts'
import {
  capabilitiesOfLedger,
  createLedgerClient,
  isNewer,
  type LedgerAction,
  type LedgerClient,
  type LedgerValue,
  majorityOf,
  type ProposerOutcome,
  type VoterReply,
  type VoterRequest,
} from '../../../rollout/index.ts'
import { yieldIfBusy } from '../../base/round-budget.ts'
import { unlessAborted, withDeadline } from '../../base/time-limit.ts'
import { nextTurn } from '../../base/turns.ts'
import type { LedgerContext } from '../context.ts'
import type { GroupView } from '../group-view.ts'
import { surveyVoters, type VoterSurvey } from '../reconfiguration/survey.ts'
import type { OwnVoter } from '../voter/own-voter.ts'
import type { Forward } from './forwarder.ts'
import type { LedgerStats } from './stats.ts'
import { askRemoteVoter, requireKnownEra } from './voter-rpc.ts'

/** The maximum number of times that a proposal is retried because the voters have changed. */
const MAX_MOVES = 3
/**
 * How long a read waits for the group's distinguished proposer before asking all voters directly. The wait is long
 * enough to cover that proposer's batching delay.
 */
const HEDGE_MS = 2_000
/**
 * A host that holds a permit may wait longer than HEDGE_MS before it asks all voters directly: `perPermit` for each
 * permit held in the group, up to `most`. Otherwise, when the proposing voter is busy, all permit holders would dial
 * the other voters at once.
 */
const HOLDER_HEDGE_MS = { perPermit: 500, most: 15_000 }

export interface QuorumDeps extends LedgerContext {
  readonly forward: Forward
  readonly stats: LedgerStats
  /** Whether this node may propose directly to these voters, instead of forwarding. */
  readonly mayWrite: (voters: readonly NodeId[]) => boolean
}

/** Sends requests to the last known voters of one group, which may include this node. */
export class Quorum {
  readonly #view: GroupView
  readonly #voter: OwnVoter
  readonly #deps: QuorumDeps
  readonly #ownValues = new WeakSet<LedgerValue>()
  #client: LedgerClient | undefined

  constructor(view: GroupView, voter: OwnVoter, deps: QuorumDeps) {
    this.#view = view
    this.#voter = voter
    this.#deps = deps
  }

  /** Reads the ledger from a quorum. Returns null if too few voters answer. */
  async read(signal: AbortSignal): Promise<LedgerValue | null> {
    const outcome = await this.run(null, signal)
    return outcome.type === 'committed' ? outcome.value : null
  }

  /**
   * Like `read`, for a node that already knows the voters. If the node is not connected to all of them, it first asks
   * only the voter that proposes for the group. This saves handshakes, which cost more than the read itself and add up
   * because every host reads the ledger before switching images.
   */
  async readNearby(signal: AbortSignal): Promise<LedgerValue | null> {
    const { network, members, forward } = this.#deps
    const { first } = this.#view.epoch()
    const needsDial = first.voters.some(voter => members.isAlive(voter) && network.routeTo(voter) === undefined)
    if (first.voters.includes(network.self) || !needsDial || !capabilitiesOfLedger(this.#view.value).batches)
      return this.read(signal)
    const forwarded = forward(first, null, signal).then(({ outcome }) =>
      outcome?.type === 'committed' && this.#view.isKnownEra(outcome.value) ? outcome.value : null,
    )
    const { permits } = this.#view.value!
    const holders = permits.some(({ node }) => node === network.self) ? permits.length : 0
    const hedgeMs = Math.max(HEDGE_MS, Math.min(HOLDER_HEDGE_MS.most, HOLDER_HEDGE_MS.perPermit * holders))
    const prompt = await withDeadline(signal, hedgeMs, limit => unlessAborted(forwarded, limit))
    if (prompt !== undefined) return prompt ?? this.read(signal)
    const direct = this.read(signal)
    return Promise.race([forwarded.then(value => value ?? direct), direct.then(value => value ?? forwarded)])
  }

  /**
   * Proposes an action, or reads if `action` is null. A read first queries all voters directly. If that fails, for
   * example because they disagree, the read is forwarded to one voter. A proposal is first forwarded to a voter. If
   * none handles it, this node proposes directly, which reveals any change of voters even if the proposal fails.
   */
  async run(action: LedgerAction | null, signal: AbortSignal): Promise<ProposerOutcome> {
    const { forward, mayWrite } = this.#deps
    const known = this.#view.epoch()
    for (let moves = 0; ; moves++) {
      const { epoch } = known.first
      const read = action === null ? await this.runHere(action, signal) : undefined
      const { first } = known
      if (read !== undefined && (read.type !== 'no-quorum' || signal.aborted)) return read
      const { outcome, error } = await forward(first, action, signal)
      if (outcome !== undefined && (outcome.type === 'no-quorum' || this.#view.isKnownEra(outcome.value)))
        return outcome
      const own = read ?? (await this.runHere(action, signal))
      if (own.type !== 'no-quorum') return own
      if (known.first.epoch === epoch || moves === MAX_MOVES || signal.aborted)
        return error === undefined || read !== undefined || mayWrite(first.voters) ? own : { ...own, reason: error }
    }
  }

  /** Like `run`, without forwarding. */
  runHere(action: LedgerAction | null, signal: AbortSignal): Promise<ProposerOutcome> {
    return action === null ? this.#ownClient().read(signal) : this.#propose(action, signal)
  }

  /** Like `runHere`, on behalf of another member. A read is batched with the next write, if there is one. */
  runFor(action: LedgerAction | null, signal: AbortSignal): Promise<ProposerOutcome> {
    return capabilitiesOfLedger(this.#view.value).batches ? this.#propose(action, signal) : this.runHere(action, signal)
  }

  /** Whether this value came from a proposal that was made here, and not forwarded. */
  hasProposed(value: LedgerValue): boolean {
    return this.#ownValues.has(value)
  }

  async #propose(action: LedgerAction | null, signal: AbortSignal): Promise<ProposerOutcome> {
    await yieldIfBusy()
    const outcome = await this.#ownClient().propose(action, signal)
    if (outcome.type !== 'no-quorum') this.#ownValues.add(outcome.value)
    return outcome
  }

  #ownClient(): LedgerClient {
    const { network, plans, rules, mayWrite, stats, random, now } = this.#deps
    this.#client ??= createLedgerClient({
      self: network.self,
      epoch: this.#view.epoch(),
      plan: plans.get,
      rules,
      known: () => this.#view.value,
      send: this.#ask.bind(this),
      onRound: type => stats.rounds.set(type, (stats.rounds.get(type) ?? 0) + 1),
      mayWrite,
      random,
      now,
    })
    return this.#client
  }

  /** Whether a majority of the voters is alive according to the member list. */
  isMajorityAlive(): boolean {
    const { voters } = this.#view.lastVoters()
    return voters.filter(this.#deps.members.isAlive).length >= majorityOf(voters.length)
  }

  /** Throws unless the node answers and is able to vote. The node need not be a current voter. */
  async probe(node: NodeId, signal: AbortSignal): Promise<void> {
    await this.#ask(node, { type: 'read', group: this.#view.group, epoch: 1, peek: true }, signal)
  }

  /**
   * Sends the committed value that starts an epoch to that epoch's live voters, in case they missed it. Failures are
   * only logged.
   */
  async install(first: LedgerValue, signal: AbortSignal): Promise<void> {
    const { members, log } = this.#deps
    const { group } = first
    const install = (to: NodeId) =>
      this.#ask(to, { type: 'install', group, first }, signal).catch(error =>
        log.debug({ group, voter: to, err: error }, 'failed to send the ledger state to a new voter'),
      )
    await Promise.all(first.voters.filter(members.isAlive).map(install))
  }

  /**
   * Asks each voter separately for its state, starting with the voters listed in the newer of `reported` and this
   * node's own ledger value. Throws `refused` if a voter has applied a recovery that this node lacks.
   */
  async survey(reported: LedgerValue | undefined, signal: AbortSignal): Promise<VoterSurvey> {
    const view = this.#view
    const isKnownEra = (value: LedgerValue): boolean => view.isKnownEra(value)
    const stored = (await this.#voter.recall().catch(() => null))?.value
    const newest = [reported, view.isUsed ? view.epoch().first : undefined, stored, view.recovery?.first]
      .filter(value => value !== undefined)
      .filter(isKnownEra)
      .reduce((a, b) => (isNewer(b, a) ? b : a), view.genesis())
    const found = await surveyVoters(newest, { ask: this.#askAnyEra.bind(this), isKnownEra }, signal)
    return { ...found, hasLostState: found.hasLostState || (await this.#voter.hasLostState()), stored }
  }

  async #askAnyEra(to: NodeId, request: VoterRequest, signal: AbortSignal): Promise<VoterReply> {
    if (to !== this.#deps.network.self) return askRemoteVoter(this.#deps, to, request, signal)
    // The local voter checks an `accept` by recomputing the value that the proposer just computed. Yield to the event
    // loop between the two computations.
    if (request.type === 'accept') await (request.change?.action.type === 'batch' ? nextTurn() : yieldIfBusy())
    return this.#voter.answer(request)
  }

  async #ask(to: NodeId, request: VoterRequest, signal: AbortSignal): Promise<VoterReply> {
    const reply = await this.#askAnyEra(to, request, signal)
    await yieldIfBusy()
    return requireKnownEra(this.#view, reply)
  }
}

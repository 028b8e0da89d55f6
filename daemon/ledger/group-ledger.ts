import type { NodeId } from '../../protocol/index.ts'
import {
  gossipSpacingMs,
  isActive,
  isTrustedValue,
  type LedgerAction,
  type LedgerValue,
  type Position,
  type ProposerOutcome,
  spacingOf,
} from '../../rollout/index.ts'
import { timeLimit } from '../base/time-limit.ts'
import { Quorum, type QuorumDeps } from './client/quorum.ts'
import { Announcements } from './gossip/announcements.ts'
import { GroupNews } from './gossip/news.ts'
import { ValuePublisher, type ValuePublisherDeps } from './gossip/publisher.ts'
import { openSignedValue, type SignedAnnouncement, type SignedValue } from './gossip/signed-values.ts'
import { GroupView } from './group-view.ts'
import { needsMemberProposers } from './legacy/member-proposers.ts'
import { OwnVoter, type OwnVoterDeps } from './voter/own-voter.ts'

/**
 * The ledger polling intervals during a rollout and when idle. Only voters poll by quorum read, and only during a
 * rollout. All other polls ask a neighbour, which makes up for lost gossip without connecting to a voter. Learning a
 * new value postpones the next poll.
 */
const ACTIVE_POLL_MS = 5_000
const IDLE_POLL_MS = 60_000
/** A slow poll delays the next one by a multiple of its duration, so that polling does not prolong an overload. */
const POLL_BACKOFF = { factor: 8, mostMs: 15_000 }
/** How many times to poll neighbours for a newer ledger value that this node has heard of, before asking the voters. */
const POLLS_BEFORE_READ = 3
/**
 * The timeouts of successive attempts to read the ledger when the known voters may have been replaced. For each
 * attempt, neighbours are asked again who the voters are.
 */
const DISCOVERY_TIMEOUTS_MS = [3_000, 6_000, 12_000, 24_000]
/** How long a proposal waits for neighbours to report who the group's current voters are. */
const PROPOSAL_DISCOVERY_MS = 1_000
/**
 * The maximum random delay before a quorum read that checks a ledger value gossiped by an untrusted signer. Every node
 * may receive that value at once.
 */
const VERIFY_JITTER_MS = 10_000

export interface GroupLedgerDeps extends ValuePublisherDeps, OwnVoterDeps, QuorumDeps {
  /** Called with each newer value, and with the last value after each poll. */
  readonly onValue: (value: LedgerValue) => void
  readonly stopping: AbortSignal
}

/**
 * One group's ledger on this node. Only this class updates the last known value, using its own reads and writes and the
 * signed values that voters gossip. The fields below are in dependency order: a component calls only those declared
 * after it.
 */
export class GroupLedger {
  readonly quorum: Quorum
  readonly voter: OwnVoter
  readonly #publisher: ValuePublisher
  readonly announcements: Announcements
  readonly news: GroupNews
  readonly view: GroupView
  readonly #deps: GroupLedgerDeps
  readonly #polled: (peers: readonly NodeId[]) => NodeId[]
  /** The poll timer, set once this node has started polling the ledger. */
  #pollTimer: NodeJS.Timeout | undefined
  #needsQuorumRead = false
  /**
   * A ledger version that this node has heard of but has not received with a voter's signature, and the number of polls
   * for it so far. Only the first such version is tracked at a time.
   */
  #lacking: { readonly position: Position; polls: number } | undefined
  #lastPollMs = 0

  constructor(group: string, deps: GroupLedgerDeps) {
    this.view = new GroupView(group, deps.trust)
    this.news = new GroupNews(this.view, deps)
    this.announcements = new Announcements(group, deps.network)
    this.#publisher = new ValuePublisher(this.news, this.announcements, deps)
    this.voter = new OwnVoter(this.view, this.news, deps)
    this.quorum = new Quorum(this.view, this.voter, deps)
    this.#deps = deps
    this.#polled = deps.members.pollFilter()
  }

  async read(signal: AbortSignal): Promise<LedgerValue | null> {
    const { network, stopping } = this.#deps
    const needsDiscovery = this.#needsQuorumRead || this.view.value === undefined || !this.quorum.isMajorityAlive()
    this.#needsQuorumRead = false
    const value = await (needsDiscovery ? this.#readWithDiscovery(signal) : this.quorum.readNearby(signal))
    // The voters may have been replaced, so ask the neighbours for the current voters before the next read.
    if (value === null) void this.news.discover(stopping)
    // If this node is a voter, gossip a newly seen value, since its writer may have crashed before gossiping it.
    else if (value.voters.includes(network.self) && this.view.value !== undefined) this.#announce(value)
    else this.#learn(value)
    return value
  }

  async propose(action: LedgerAction, signal: AbortSignal): Promise<ProposerOutcome> {
    const { network, members, stopping, now, log } = this.#deps
    const began = now()
    await this.followHandovers()
    if (this.view.value === undefined) await this.news.discover(timeLimit(PROPOSAL_DISCOVERY_MS, signal))
    const mayHaveWritten = this.view.lastVoters().voters.includes(network.self)
    const answer = await this.quorum.run(action, signal)
    log.debug(
      {
        group: this.view.group,
        action: action.type,
        outcome: answer.type,
        reason: answer.type === 'no-quorum' ? answer.reason : '',
        took: now() - began,
      },
      'ledger proposal finished',
    )
    if (answer.type === 'no-quorum') {
      void this.news.discover(stopping)
      return answer
    }
    // Gossip the value if this node may have written it. Do the same if a fleetd 0.1 voter may have written it, since
    // 0.1 does not gossip what it commits for other nodes. Even a refused action can return a new value, because other
    // actions in the same batch may have changed the ledger.
    const wasWrittenHere =
      mayHaveWritten || (answer.type === 'committed' && needsMemberProposers(members, answer.value.voters))
    if (wasWrittenHere) this.#announce(answer.value)
    else this.#learn(answer.value)
    if (this.#isFollowed) this.#schedulePoll()
    return answer
  }

  /** Proposes or reads for another member, and gossips the result. */
  async runForwarded(action: LedgerAction | null, signal: AbortSignal): Promise<ProposerOutcome> {
    const outcome = await this.quorum.runFor(action, signal)
    if (outcome.type !== 'no-quorum') this.#announce(outcome.value)
    return outcome
  }

  /**
   * Applies a signed ledger value from a peer, if the signer is trusted. Returns whether to forward it to other peers.
   */
  receive(signed: SignedValue, source: 'gossip' | 'poll' | 'link' = 'gossip'): boolean {
    const { view } = this
    const { value, signer } = signed
    if (!view.isKnownEra(value)) return false
    const { voters, epoch } = view.lastVoters()
    const context = { voters, epoch, cached: view.value, isOldRelease: this.#deps.members.isOldRelease }
    if (isTrustedValue({ from: signer, value }, context)) {
      this.news.keep(signed)
      if (source === 'gossip') this.#publisher.heard(value)
      return view.isBehind(value) && this.#learn(value)
    }
    if (!view.isBehind(value)) return false
    // Voters delay gossiping their writes, so a neighbour may know a value before it has a voter-signed copy. Poll
    // again for that copy instead of doing a quorum read.
    if (source === 'poll' && value.epoch === epoch && spacingOf(value) > 0) {
      this.#missed(value)
      return false
    }
    // This gossiped value cannot be trusted as it is, so check it with a quorum read. A node that does not poll this
    // ledger may not know the current voters, so it drops its cached value and forwards the message instead.
    if (this.#isFollowed) this.verifySoon()
    else view.forgetValue()
    return !this.#isFollowed
  }

  /**
   * Handles a delta-encoded ledger value gossiped by the neighbour `from`. Returns whether to forward the message,
   * using the same rules as `receive`.
   */
  hear(announcement: SignedAnnouncement, from: NodeId): boolean {
    const { view } = this
    const { body, signer } = announcement
    if (!view.isKnownEra(body)) return false
    const isFromVoter = view.lastVoters().voters.includes(signer)
    if (!isFromVoter && (this.#isFollowed || !view.isBehind(body))) {
      if (view.isBehind(body)) this.verifySoon()
      return false
    }
    const resolved = this.announcements.take(body, from, isFromVoter)
    void resolved?.then(bytes => {
      const signed = bytes === undefined ? 'ignore' : openSignedValue(this.#deps, bytes)
      if (typeof signed !== 'string' && signed.value.group === view.group) this.receive(signed)
      else if (this.#isFollowed && view.isBehind(body)) this.#missed(body)
    })
    return resolved !== undefined
  }

  /** Sends future requests to the voters listed in a committed value, and updates this node's voter state to match. */
  useVotersOf(value: LedgerValue): void {
    if (!this.view.isKnownEra(value)) return
    const { log } = this.#deps
    const { group } = this.view
    this.view.useVotersOf(value)
    this.voter
      .reconcile(value)
      .catch(error =>
        log.debug({ group, err: error }, "failed to update this node's voter state to match the group's ledger"),
      )
  }

  /**
   * The fleet's first node is the initial voter of new ledgers, but may have handed that role on. If no ledger value is
   * known, directs requests to the node that took over the role.
   */
  async followHandovers(): Promise<void> {
    if (this.view.value !== undefined) return
    // Ignore a failure to read which node took over as initial voter. If the ledger exists, this node can still find
    // its voters by asking neighbours.
    const first = await this.voter.inherited().catch(() => undefined)
    if (first !== undefined) this.view.useVotersOf(first)
  }

  /** Loads this node's stored voter state. A failure is only logged. */
  async restore(): Promise<void> {
    const { log } = this.#deps
    const { group } = this.view
    try {
      // Use the stored epoch but not the stored value. Only a quorum read can tell whether the value was committed.
      const first = (await this.voter.recall())?.first
      if (first !== undefined) this.view.useVotersOf(first)
    } catch (error) {
      log.error({ group, err: error }, `failed to load the voter state; this node cannot vote for group ${group}`)
    }
  }

  /** Starts polling the ledger. Returns false if it is already being polled. */
  follow(): boolean {
    if (this.#isFollowed) return false
    this.#schedulePoll()
    return true
  }

  /** Asks a neighbour for a newer ledger value. */
  async catchUp(peer: NodeId, source: 'poll' | 'link' = 'link'): Promise<void> {
    const { members, stopping } = this.#deps
    const { value } = this.view
    const signed = value && (await this.news.askNeighbour(value, stopping, peer))
    if (signed !== undefined && members.isGroup(this.view.group)) this.receive(signed, source)
  }

  /** Schedules an early quorum read, and starts polling the ledger if necessary. */
  verifySoon(): void {
    if (this.#needsQuorumRead) return
    this.#needsQuorumRead = true
    this.#schedulePoll()
  }

  stop(): void {
    clearTimeout(this.#pollTimer)
    this.#publisher.flush()
  }

  get #isFollowed(): boolean {
    return this.#pollTimer !== undefined
  }

  /**
   * Called when this node has missed a ledger value. Schedules an early request to a neighbour, because a quorum read
   * would add load to voters that may be busy.
   */
  #missed(position: Position): void {
    if (this.#isLacking) return
    this.#lacking = { position, polls: 0 }
    this.#schedulePoll()
  }

  get #isLacking(): boolean {
    return this.#lacking !== undefined && this.view.isBehind(this.#lacking.position)
  }

  #emit(value: LedgerValue): void {
    this.useVotersOf(value)
    this.#deps.onValue(value)
  }

  #learn(value: LedgerValue): boolean {
    const isNew = this.view.update(value)
    if (!isNew) return false
    if (this.#isFollowed && !this.#needsQuorumRead) this.#schedulePoll()
    this.#emit(value)
    return true
  }

  #announce(value: LedgerValue): void {
    const isNew = this.#learn(value)
    // Publish this node's own write even if the value is already cached: a concurrent read may have cached it first.
    if (this.quorum.hasProposed(value) && (isNew || this.#publisher.isPending(value))) this.#publisher.publish(value)
    else if (isNew) this.#publisher.backUp(value)
  }

  /**
   * Reads from the last known voters while asking neighbours for newer voters, and restarts the read if any are found.
   * The read does not wait for the neighbours, because busy ones could use up the whole timeout. After a fleet-wide
   * restart only the voters know the voter set, so later attempts also ask members that are not neighbours.
   */
  async #readWithDiscovery(signal: AbortSignal): Promise<LedgerValue | null> {
    for (const [attempt, timeoutMs] of DISCOVERY_TIMEOUTS_MS.entries()) {
      if (signal.aborted) break
      await this.followHandovers()
      const found = new AbortController()
      const discovery = this.news.discover(signal, { widely: attempt > 0, onFound: () => found.abort() })
      const value = await this.quorum.read(timeLimit(timeoutMs, signal, found.signal))
      if (value !== null) return value
      if (!found.signal.aborted) await discovery
    }
    return null
  }

  #pollDelayMs(): number {
    const { random, plans } = this.#deps
    const { value } = this.view
    if (value === undefined) return random.int(1_000)
    if (this.#needsQuorumRead) return random.int(VERIFY_JITTER_MS)
    const intervalMs = isActive(value) || this.#isLacking ? ACTIVE_POLL_MS : IDLE_POLL_MS
    const budget = value.plan === null ? 0 : (plans.get(value.plan)?.body.maxUnavailable ?? 0)
    const backoffMs = Math.min(POLL_BACKOFF.mostMs, POLL_BACKOFF.factor * this.#lastPollMs)
    return gossipSpacingMs(budget) + backoffMs + intervalMs / 2 + random.int(intervalMs)
  }

  #schedulePoll(): void {
    const { stopping, log } = this.#deps
    if (stopping.aborted) return
    const { group, value } = this.view
    clearTimeout(this.#pollTimer)
    this.#pollTimer = setTimeout(() => {
      this.#poll(value)
        .catch(error => log.debug({ group, err: error }, 'failed to poll the ledger'))
        .finally(() => {
          // Notify listeners even if the value is unchanged. A layer that holds a permit may have been too busy to act
          // on it, or a replacement host may have taken over since.
          if (this.view.value !== undefined) this.#emit(this.view.value)
          this.#schedulePoll()
        })
    }, this.#pollDelayMs())
  }

  async #poll(known: LedgerValue | undefined): Promise<void> {
    const { network, stopping } = this.#deps
    this.#lastPollMs = 0
    // While no ledger value is known, use a short timeout, so that neighbours are soon asked again who the voters are.
    if (known === undefined) await this.read(timeLimit(IDLE_POLL_MS / 4, stopping))
    else if (this.#needsQuorumRead || (isActive(known) && known.voters.includes(network.self)))
      await this.read(stopping)
    else await this.#pollNeighbour()
  }

  async #pollNeighbour(): Promise<void> {
    const { members, random } = this.#deps
    const peer = random.pick(this.#isLacking ? members.neighbours() : this.#polled(members.neighbours()))
    const began = performance.now()
    try {
      if (peer !== undefined) await this.catchUp(peer, 'poll')
    } finally {
      this.#lastPollMs = performance.now() - began
    }
    if (!this.#isLacking || ++this.#lacking!.polls < POLLS_BEFORE_READ) return
    this.#lacking = undefined
    this.verifySoon()
  }
}

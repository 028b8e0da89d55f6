import type { NodeId } from '../../../protocol/index.ts'
import {
  catchUp,
  installedIn,
  type LedgerValue,
  lossText,
  type Voter,
  type VoterReply,
  type VoterRequest,
  type VoterState,
} from '../../../rollout/index.ts'
import { pause, timeLimit } from '../../base/time-limit.ts'
import { abstentionError, askRemoteVoter, requireKnownEra } from '../client/voter-rpc.ts'
import type { LedgerContext } from '../context.ts'
import type { GroupNews } from '../gossip/news.ts'
import type { GroupView } from '../group-view.ts'
import type { CheckedVoterStore } from './store.ts'

const PEEK_TIMEOUT_MS = 1_000
/**
 * How long a voter that is catching up waits to hear from the other live voters before it relies on its own stored
 * state. Just after startup, it also waits this long to hear from any peer.
 */
const PATIENCE_MS = 4_000
const RETRY_MS = 200

export interface OwnVoterDeps extends LedgerContext {
  readonly voter: Voter
  readonly store: Pick<CheckedVoterStore, 'lostUpTo'>
  /** When the daemon started, by `performance.now()`. */
  readonly startedAt: number
}

/** This node's voter for one group. The voter must catch up (rollout/ledger/paxos/catch-up.ts) before voting in an epoch. */
export class OwnVoter {
  readonly #view: GroupView
  readonly #news: GroupNews
  readonly #deps: OwnVoterDeps
  /** The running attempts to catch up with the other voters' state, by epoch. */
  readonly #attempts = new Map<number, Promise<void>>()
  /**
   * The epoch for which this voter has adopted the other voters' promises and accepted values since the daemon started.
   */
  #caughtUpIn: number | undefined

  constructor(view: GroupView, news: GroupNews, deps: OwnVoterDeps) {
    this.#view = view
    this.#news = news
    this.#deps = deps
  }

  /** Answers a Paxos request, catching up first if needed. Throws `unavailable` while this node must not vote. */
  async answer(request: VoterRequest): Promise<VoterReply> {
    const { network, voter, store } = this.#deps
    const { group } = request
    const epoch = request.type === 'install' ? request.first.epoch : request.epoch
    await this.#enterRecovery(epoch)
    if (epoch <= (await store.lostUpTo(group)))
      throw abstentionError('lost-state', lossText(true, this.#view.lastVoters().voters.join() === network.self))
    // Calling `epoch()` marks the group as in use. Do this before reading the handovers: if this node later hands over
    // its role as first voter, that handover will then exclude this group.
    if (request.type === 'install') this.#view.epoch()
    const inherited = await this.inherited()
    if (inherited !== undefined && epoch < inherited.epoch) return { type: 'moved', first: inherited }
    const needsNoCatchUp = request.type === 'install' || (request.type === 'read' && request.peek === true)
    if (needsNoCatchUp || this.#caughtUpIn === epoch) return voter.answer(request)
    // Send the local voter a read request first, which makes it apply any ledger recovery that it has received.
    const reply = await voter.answer({ type: 'read', group, epoch })
    if (reply.type !== 'state') return reply
    await this.#catchUpOnce((await voter.recall(group))!, false)
    return this.answer(request)
  }

  /**
   * Returns the ledger's initial value if the fleet's founder has passed on its role as first voter of new ledgers.
   * Returns undefined if the ledger has been recovered, or if this voter has or once had state for it.
   */
  async inherited(): Promise<LedgerValue | undefined> {
    const { handovers } = this.#deps
    if (this.#view.recovery !== undefined || (await this.recall()) !== null || (await this.hasLostState()))
      return undefined
    await handovers.read()
    return handovers.inherited(this.#view.group)
  }

  recall(): Promise<VoterState | null> {
    return this.#deps.voter.recall(this.#view.group)
  }

  async hasLostState(): Promise<boolean> {
    return (await this.#deps.store.lostUpTo(this.#view.group).catch(() => 0)) > 0
  }

  /**
   * Brings this voter's state in line with a committed value. Lost state is restored from the other voters. State from
   * an earlier epoch is replaced, so that a former voter redirects requests to the current voters.
   */
  async reconcile(committed: LedgerValue): Promise<void> {
    const { network, voter, store } = this.#deps
    const { group, epoch, voters, successors } = committed
    await this.#enterRecovery(epoch)
    const lostUpTo = await store.lostUpTo(group)
    if (successors !== null || (lostUpTo === 0 && (await voter.recall(group)) === null)) return
    if (voters.includes(network.self) && epoch <= lostUpTo) await this.#catchUpOnce(installedIn(committed, null), true)
    else if (lostUpTo === Number.POSITIVE_INFINITY || epoch >= lostUpTo) await this.#moveTo(committed)
  }

  async #peek({ group, epoch, voters }: LedgerValue, signal: AbortSignal): Promise<Map<NodeId, VoterReply>> {
    const { network, members } = this.#deps
    const answers = new Map<NodeId, VoterReply>()
    const request = { type: 'read', group, epoch, peek: true } as const
    const others = voters.filter(node => node !== network.self && !members.isDown(node))
    await Promise.allSettled(
      others.map(async node => {
        const reply = await askRemoteVoter(this.#deps, node, request, signal)
        answers.set(node, requireKnownEra(this.#view, reply))
      }),
    )
    return answers
  }

  /** Resolves once the voter may vote, or has moved to a later epoch. Throws `unavailable` otherwise. */
  async #runCatchUp(state: VoterState, hasForgotten: boolean): Promise<void> {
    const { network, voter, members, startedAt, log } = this.#deps
    const { self } = network
    const { group, epoch, voters } = state.first
    for (const began = performance.now(); ; await pause(RETRY_MS, new AbortController().signal)) {
      const signal = timeLimit(PEEK_TIMEOUT_MS)
      const [answers, witnessed] = await Promise.all([
        this.#peek(state.first, signal),
        this.#news.witness(state, signal),
      ])
      const moved = [...answers.values()].find(reply => reply.type === 'moved')
      if (moved !== undefined) {
        this.#view.useVotersOf(moved.first)
        return this.#moveTo(moved.first)
      }
      const isStarting = performance.now() - startedAt < PATIENCE_MS
      const isExpected = (node: NodeId): boolean =>
        node !== self && !answers.has(node) && (members.isAlive(node) || (isStarting && !members.isDown(node)))
      const hasWaited =
        performance.now() - began > PATIENCE_MS || (!voters.some(isExpected) && (witnessed.isComplete || !isStarting))
      const result = catchUp({ self, state, hasForgotten, answers, witnessed: witnessed.position, hasWaited })
      if (result.type === 'abstain') throw abstentionError('lost-state', result.reason)
      if (result.type === 'wait') continue
      // Store the state learned from the other voters, unless a later epoch was installed meanwhile. Nothing else can
      // change the stored state while this voter is catching up.
      await voter.update(group, now => (now !== null && now.first.epoch > epoch ? now : result.state))
      this.#caughtUpIn = epoch
      if (hasForgotten) log.warn({ group }, `restored the ledger state of group ${group} from the other voters`)
      return
    }
  }

  #catchUpOnce(state: VoterState, hasForgotten: boolean): Promise<void> {
    const { epoch } = state.first
    if (!this.#attempts.has(epoch))
      this.#attempts.set(
        epoch,
        this.#runCatchUp(state, hasForgotten).finally(() => this.#attempts.delete(epoch)),
      )
    return this.#attempts.get(epoch)!
  }

  async #moveTo(first: LedgerValue): Promise<void> {
    const { network, voter, store } = this.#deps
    const lostUpTo = await store.lostUpTo(first.group)
    if (first.voters.includes(network.self) && first.epoch <= lostUpTo) return
    await voter.update(first.group, state =>
      state !== null && state.first.epoch >= first.epoch ? state : installedIn(first, null),
    )
  }

  /**
   * Checks a recovery that makes this node a voter. Throws `unavailable` if the recovery conflicts with this node's
   * stored state.
   */
  async #enterRecovery(epoch: number): Promise<void> {
    const { network, voter, store } = this.#deps
    const { group, recovery } = this.#view
    if (recovery?.review === undefined) return
    const { first, review } = recovery
    if (epoch > first.epoch || !first.voters.includes(network.self)) return
    const [state, lostUpTo] = await Promise.all([voter.recall(group), store.lostUpTo(group)])
    const isUnknown = lostUpTo === Number.POSITIVE_INFINITY
    const mayHaveVoted = isUnknown ? !review.isNew : Math.max(state?.first.epoch ?? 0, lostUpTo) >= first.epoch
    if (mayHaveVoted) return
    const reason = review.findDefect(state?.value)
    if (reason !== undefined)
      throw abstentionError(
        'disputed-recovery',
        `it disputes the last recovery, which ${reason}; run "fleetctl ledger recover" again on that host`,
      )
    if (isUnknown) await voter.update(group, now => now ?? installedIn(first, null))
  }
}

import type { Logger } from 'pino'
import { FleetError, type NodeId } from '../../protocol/index.ts'
import {
  catchUp,
  installedIn,
  type LedgerValue,
  lossText,
  type Position,
  type Voter,
  type VoterReply,
  type VoterRequest,
  type VoterState,
} from '../../rollout/index.ts'
import { pause, timeLimit } from '../base/time-limit.ts'
import type { LedgerMembers } from './members.ts'
import type { CheckedVoterStore } from './voter-store.ts'

const PEEK_TIMEOUT_MS = 1_000
/** How long a voter waits for others that seem alive, or after its start for any peer, before it trusts its own disk. */
const PATIENCE_MS = 4_000
const RETRY_MS = 200

/** This node's voter. It votes in an epoch only after it has caught up with the others (rollout/ledger/catch-up.ts). */
export interface OwnVoter {
  /** Throws `unavailable` while it must not vote. */
  answer(request: VoterRequest): Promise<VoterReply>
  recall(group: string): Promise<VoterState | null>
  /**
   * Takes a committed value. Lost state is restored from the other voters, and state of an earlier epoch is replaced, so
   * that a former voter directs requests to the current ones.
   */
  reconcile(committed: LedgerValue): Promise<void>
}

export interface OwnVoterInit {
  readonly self: NodeId
  readonly voter: Voter
  readonly store: Pick<CheckedVoterStore, 'lostUpTo'>
  readonly members: Pick<LedgerMembers, 'isAlive' | 'isDown' | 'isMember'>
  readonly ask: (voter: NodeId, request: VoterRequest, signal: AbortSignal) => Promise<VoterReply>
  /** The newest committed value that this node or a neighbour can prove. `isComplete`: there is nobody left to ask. */
  readonly witness: (state: VoterState, signal: AbortSignal) => Promise<Witnessed>
  /** Another voter has moved on to the epoch that begins with this value. */
  readonly onMoved: (first: LedgerValue) => void
  readonly votersOf: (group: string) => readonly NodeId[]
  /** The group's newest recovery, with the first value of its era. */
  readonly recovery: (group: string) => (RecoveryReview & { readonly first: LedgerValue }) | undefined
  readonly log: Logger
}

/** What a voter must know before it takes the seat that a recovery gives it. */
export interface RecoveryReview {
  /** It was drafted while this daemon ran, so state that was lost before cannot be of its era. */
  readonly isNew: boolean
  /** Why it is wrong, given the value on this voter's disk. */
  objection(stored: LedgerValue | undefined): string | undefined
}

export interface Witnessed {
  readonly position: Position | undefined
  readonly isComplete: boolean
}

export function createOwnVoter(init: OwnVoterInit): OwnVoter {
  const { self, voter, store, members, log } = init
  const startedAt = performance.now()
  /** By group, the epoch in which this process has caught up. */
  const caughtUp = new Map<string, number>()
  const attempts = new Map<string, Promise<void>>()

  async function peek({ group, epoch, voters }: LedgerValue, signal: AbortSignal): Promise<Map<NodeId, VoterReply>> {
    const answers = new Map<NodeId, VoterReply>()
    const request = { type: 'read', group, epoch, peek: true } as const
    const others = voters.filter(node => node !== self && !members.isDown(node))
    await Promise.allSettled(others.map(async node => answers.set(node, await init.ask(node, request, signal))))
    return answers
  }

  /** Resolves once the voter may vote, or has moved to a later epoch. Throws `unavailable` otherwise. */
  async function runCatchUp(state: VoterState, hasForgotten: boolean): Promise<void> {
    const { group, epoch, voters } = state.first
    for (const began = performance.now(); ; await pause(RETRY_MS, new AbortController().signal)) {
      const signal = timeLimit(PEEK_TIMEOUT_MS)
      const [answers, witnessed] = await Promise.all([peek(state.first, signal), init.witness(state, signal)])
      const moved = [...answers.values()].find(reply => reply.type === 'moved')
      if (moved !== undefined) {
        init.onMoved(moved.first)
        return moveTo(moved.first)
      }
      const isStarting = performance.now() - startedAt < PATIENCE_MS
      const isExpected = (node: NodeId): boolean =>
        node !== self && !answers.has(node) && (members.isAlive(node) || (isStarting && !members.isDown(node)))
      const hasWaited =
        performance.now() - began > PATIENCE_MS || (!voters.some(isExpected) && (witnessed.isComplete || !isStarting))
      const result = catchUp({ self, state, hasForgotten, answers, witnessed: witnessed.position, hasWaited })
      if (result.type === 'abstain') throw new FleetError('unavailable', result.reason)
      if (result.type === 'wait') continue
      // Nothing else changes the state of an epoch before this, but a later epoch may have been installed.
      await voter.update(group, now => (now !== null && now.first.epoch > epoch ? now : result.state))
      caughtUp.set(group, epoch)
      if (hasForgotten) log.warn({ group }, `restored the ledger state of group ${group} from the other voters`)
      return
    }
  }

  function catchUpOnce(state: VoterState, hasForgotten: boolean): Promise<void> {
    const { group, epoch } = state.first
    const key = `${group} ${epoch}`
    if (!attempts.has(key))
      attempts.set(
        key,
        runCatchUp(state, hasForgotten).finally(() => attempts.delete(key)),
      )
    return attempts.get(key)!
  }

  async function moveTo(first: LedgerValue): Promise<void> {
    const lostUpTo = await store.lostUpTo(first.group)
    if (first.voters.includes(self) && first.epoch <= lostUpTo) return
    await voter.update(first.group, state =>
      state !== null && state.first.epoch >= first.epoch ? state : installedIn(first, null),
    )
  }

  /** Throws `unavailable` if this voter disputes the recovery that names it. */
  async function enterRecovery(group: string, epoch: number): Promise<void> {
    const recovery = init.recovery(group)
    if (recovery === undefined || epoch > recovery.first.epoch || !recovery.first.voters.includes(self)) return
    const { first, isNew } = recovery
    const [state, lostUpTo] = await Promise.all([voter.recall(group), store.lostUpTo(group)])
    const isUnknown = lostUpTo === Number.POSITIVE_INFINITY
    const mayHaveVoted = isUnknown ? !isNew : Math.max(state?.first.epoch ?? 0, lostUpTo) >= first.epoch
    if (mayHaveVoted) return
    const reason = recovery.objection(state?.value)
    if (reason !== undefined)
      throw new FleetError('unavailable', `it disputes the last recovery, which ${reason}; recover again on that host`)
    if (isUnknown) await voter.update(group, now => now ?? installedIn(first, null))
  }

  async function answer(request: VoterRequest): Promise<VoterReply> {
    const { group } = request
    const epoch = request.type === 'install' ? request.first.epoch : request.epoch
    await enterRecovery(group, epoch)
    if (epoch <= (await store.lostUpTo(group)))
      throw new FleetError('unavailable', lossText(true, init.votersOf(group).join() === self))
    const needsNoCatchUp = request.type === 'install' || (request.type === 'read' && request.peek === true)
    if (needsNoCatchUp || caughtUp.get(group) === epoch) return voter.answer(request)
    // A read also applies a recovery that this voter has received.
    const reply = await voter.answer({ type: 'read', group, epoch })
    if (reply.type !== 'state') return reply
    await catchUpOnce((await voter.recall(group))!, false)
    return answer(request)
  }

  return {
    answer,
    recall: voter.recall,
    async reconcile(committed) {
      const { group, epoch, voters, successors } = committed
      await enterRecovery(group, epoch)
      const lostUpTo = await store.lostUpTo(group)
      if (successors !== null || (lostUpTo === 0 && (await voter.recall(group)) === null)) return
      if (voters.includes(self) && epoch <= lostUpTo) await catchUpOnce(installedIn(committed, null), true)
      else if (lostUpTo === Number.POSITIVE_INFINITY || epoch >= lostUpTo) await moveTo(committed)
    },
  }
}

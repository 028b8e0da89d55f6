import type { Logger } from 'pino'
import { FleetError, LIMITS, type Millis, type NodeId, type Plan, type Statement } from '../../protocol/index.ts'
import {
  admit,
  agreesWith,
  decodeProposal,
  decodeRequest,
  encodeOutcome,
  encodeReply,
  type LedgerAction,
  type LedgerValue,
  type VoterReply,
  type VoterRequest,
} from '../../rollout/index.ts'
import { timeLimit } from '../base/time-limit.ts'
import type { Network } from '../network/index.ts'
import { PROPOSE_SERVICE } from './forwarder.ts'
import type { LedgerMembers } from './members.ts'
import type { OwnVoter } from './own-voter.ts'
import type { ProposeFor } from './proposal-server.ts'

export const VOTER_SERVICE = 'ledger'
/** How long a node looks for an epoch that a peer has told it of. The peer asks again. */
const VERIFY_TIMEOUT_MS = 5_000

export interface VoterServerInit {
  readonly network: Pick<Network, 'serve'>
  readonly voter: OwnVoter
  readonly members: Pick<LedgerMembers, 'isGroup' | 'isOldRelease'>
  readonly proposeFor: ProposeFor
  /** Verifies a plan that a peer proposes. */
  readonly openPlan: (bytes: Uint8Array) => Statement<Plan>
  /** The voters of the newest epoch that this node has verified. */
  readonly verifiedVoters: (group: string) => readonly NodeId[]
  /** Finds the group's voters and reads from them, which installs this node if it is one. */
  readonly read: (group: string, signal: AbortSignal) => Promise<unknown>
  readonly onInstalled: (first: LedgerValue) => void
  readonly now: () => Millis
  readonly log: Logger
}

/** Serves what peers ask of this node as a voter, as far as they may ask it (rollout/ledger/authorize.ts). */
export function serveVoter(init: VoterServerInit): void {
  const { network, voter, members, proposeFor, openPlan, now, log } = init
  const verifying = new Map<string, Promise<unknown>>()

  /** A member's clock must not move a soak or a deadline. Those two actions carry a time from the ledger instead. */
  function stamped(action: LedgerAction, toleranceMs: number): LedgerAction {
    if (!('now' in action) || action.type === 'soaked' || action.type === 'stall') return action
    return Math.abs(action.now - now()) > toleranceMs ? { ...action, now: now() } : action
  }

  async function admission(from: NodeId, request: VoterRequest): Promise<ReturnType<typeof admit>> {
    const { group } = request
    if (request.type === 'read') return 'vote'
    // This applies a recovery that the voter has received, and throws if it must not vote.
    const own =
      request.type === 'install' ? undefined : await voter.answer({ type: 'read', group, epoch: request.epoch })
    if (own?.type === 'moved') return own
    const state = await voter.recall(group)
    return admit(state, request, {
      node: from,
      isKnownVoter: init.verifiedVoters(group).includes(from),
      mayPropose: [from, ...(state?.first.voters ?? [])].some(members.isOldRelease),
    })
  }

  async function verify(from: NodeId, request: VoterRequest): Promise<VoterReply> {
    const { group } = request
    if (!verifying.has(group))
      verifying.set(
        group,
        init.read(group, timeLimit(VERIFY_TIMEOUT_MS)).finally(() => verifying.delete(group)),
      )
    await verifying.get(group)
    if ((await admission(from, request)) === 'vote') return vote(request)
    return { type: 'illegal', reason: 'this node cannot confirm that epoch with the voters that it knows' }
  }

  async function proxy(from: NodeId, request: Extract<VoterRequest, { type: 'accept' }>, signal: AbortSignal) {
    const { group, change, value, ballot } = request
    // The proposer expects the value that its own time gives, so that is kept if it is plausible.
    const action = change === null ? null : stamped(change.action, LIMITS.clockSkew)
    const outcome = await proposeFor(from, { group, action }, signal)
    if (outcome.type === 'no-quorum') return { type: 'illegal', reason: outcome.reason } as const
    // After a rejection the proposer reads again, and finds whether its action has taken effect.
    return agreesWith(outcome.value, value)
      ? ({ type: 'accepted' } as const)
      : ({ type: 'rejected', promised: ballot } as const)
  }

  async function vote(request: VoterRequest): Promise<VoterReply> {
    const before = request.type === 'install' ? await voter.recall(request.group) : undefined
    const reply = await voter.answer(request)
    const isNew =
      request.type === 'install' && reply.type === 'installed' && before?.first.epoch !== request.first.epoch
    if (isNew) init.onInstalled(request.first)
    return reply
  }

  network.serve(VOTER_SERVICE, async (from, body, signal) => {
    const request = decodeRequest(body, openPlan)
    // Voter state is never deleted, so do not let a peer create it for made-up groups.
    if (request.type === 'install' && (request.first.group !== request.group || !members.isGroup(request.group))) {
      log.warn({ from, group: request.group }, `refused node ${from}'s request to vote for an unknown group`)
      throw new FleetError('refused', `unknown group ${request.group}: it has no members, and no policy names it`)
    }
    const verdict = await admission(from, request)
    if (verdict === 'vote') return encodeReply(await vote(request))
    if (verdict === 'verify') return encodeReply(await verify(from, request))
    return encodeReply(verdict === 'proxy' ? await proxy(from, request as never, signal) : verdict)
  })

  network.serve(PROPOSE_SERVICE, async (from, body, signal) => {
    const { group, action } = decodeProposal(body, openPlan)
    return encodeOutcome(await proposeFor(from, { group, action: action && stamped(action, 0) }, signal))
  })
}

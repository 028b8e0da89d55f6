import {
  FleetError,
  type NodeId,
  openSentPlan,
  type Plan,
  type Statement,
  toFleetError,
} from '../../../protocol/index.ts'
import {
  admit,
  decodeProposal,
  decodeRequest,
  encodeReply,
  type VoterReply,
  type VoterRequest,
} from '../../../rollout/index.ts'
import { timeLimit } from '../../base/time-limit.ts'
import { inTurn, nextTurn } from '../../base/turns.ts'
import { PROPOSE_SERVICE } from '../client/forwarder.ts'
import { encodeAnswer } from '../client/outcome-deltas.ts'
import { createProposalServer, withVoterTime } from '../client/proposal-server.ts'
import { VOTER_SERVICE } from '../client/voter-rpc.ts'
import type { LedgerContext } from '../context.ts'
import type { LedgerTable } from '../group-ledgers.ts'
import { needsMemberProposers, proxyAccept } from '../legacy/member-proposers.ts'
import { createAskerCheck } from './askers.ts'

/** The time limit for verifying a peer's report that the ledger has a new epoch. On a timeout, the peer retries. */
const VERIFY_TIMEOUT_MS = 5_000
/**
 * The server yields to the event loop before sending an answer larger than this, because encrypting a whole batch of
 * large answers at once would block the loop.
 */
const LARGE_ANSWER_BYTES = 16 * 1024

/** Serves peers' requests to this node as a voter, subject to the authorization in rollout/ledger/reducer/authorize.ts. */
export function serveVoter(context: LedgerContext, groups: LedgerTable): void {
  const { network, trust, members, validator, fleetClock, log } = context
  const verifying = new Map<string, Promise<unknown>>()
  const proposeFor = createProposalServer(context, {
    checkAsker: createAskerCheck(context),
    async votersOf(group) {
      const { voter, view } = groups.of(group)
      return (await voter.recall())?.first.voters ?? view.lastVoters().voters
    },
    run: ({ group, action }, signal) => groups.of(group).runForwarded(action, signal),
    cached: groups.known,
  })

  /** Verifies a plan that a peer proposes. A plan that has already started is not checked against later policies. */
  function openPlan(bytes: Uint8Array): Statement<Plan> {
    try {
      return openSentPlan(trust.demand(), bytes, groups.isCurrent)
    } catch (error) {
      validator.auditForged(bytes, toFleetError(error))
      throw error
    }
  }

  async function admission(from: NodeId, request: VoterRequest): Promise<ReturnType<typeof admit>> {
    const { group } = request
    if (request.type === 'read') return 'vote'
    const { voter, view } = groups.of(group)
    // First send this node's own voter a read request. That makes it apply any ledger recovery that it has received,
    // and throws if this node must not vote.
    const own =
      request.type === 'install' ? undefined : await voter.answer({ type: 'read', group, epoch: request.epoch })
    if (own?.type === 'moved') return own
    const state = await voter.recall()
    return admit(state, request, {
      node: from,
      isKnownVoter: members.isGroup(group) && view.epoch().verified.voters.includes(from),
      mayPropose: needsMemberProposers(members, [from, ...(state?.first.voters ?? [])]),
    })
  }

  /**
   * Uses a quorum read to check a peer's assertion that the ledger has a new set of voters. If this node is a new
   * voter, the read also initialises its voter state.
   */
  async function verify(from: NodeId, request: VoterRequest): Promise<VoterReply> {
    const { group } = request
    if (!verifying.has(group))
      verifying.set(
        group,
        groups.read(group, timeLimit(VERIFY_TIMEOUT_MS)).finally(() => verifying.delete(group)),
      )
    await verifying.get(group)
    if ((await admission(from, request)) === 'vote') return vote(request)
    return {
      type: 'illegal',
      reason: 'this node could not verify the change of voters: the previous voters did not confirm it',
    }
  }

  async function vote(request: VoterRequest): Promise<VoterReply> {
    const ledger = groups.of(request.group)
    const before = request.type === 'install' ? await ledger.voter.recall() : undefined
    const reply = await ledger.voter.answer(request)
    const isNew =
      request.type === 'install' && reply.type === 'installed' && before?.first.epoch !== request.first.epoch
    if (isNew) {
      ledger.view.epoch().advance(request.first)
      ledger.verifySoon()
    }
    return reply
  }

  const isKnown = (group: string): boolean => groups.has(group) || members.isGroup(group)

  /**
   * Rejects a request for an unknown group. Per-group state is never freed, so peers must not be able to invent groups.
   */
  function refuseGroup(from: NodeId, group: string): never {
    log.warn({ from, group }, `refused a ledger request from node ${from} because it is for an unknown group`)
    throw new FleetError('refused', `unknown group ${group}: it has no members, and no policy names it`)
  }

  network.serve(VOTER_SERVICE, async (from, body, signal) => {
    const request = decodeRequest(body, openPlan)
    const { group } = request
    if (request.type === 'install' ? request.first.group !== group || !members.isGroup(group) : !isKnown(group))
      refuseGroup(from, group)
    const verdict = await admission(from, request)
    if (verdict === 'vote') return encodeReply(await vote(request))
    if (verdict === 'verify') return encodeReply(await verify(from, request))
    return encodeReply(
      verdict === 'proxy'
        ? await proxyAccept({ proposeFor, now: fleetClock.now }, from, request as never, signal)
        : verdict,
    )
  })

  network.serve(PROPOSE_SERVICE, async (from, body, signal) => {
    // Queue the costly decoding: each permit request lists the hosts that are down, and all hosts may ask at once.
    const { group, action, base } = await inTurn(() => decodeProposal(body, openPlan))
    if (!isKnown(group)) refuseGroup(from, group)
    if (action !== null && 'now' in action) await fleetClock.settle(signal, action.now)
    const stamped = action && withVoterTime(action, fleetClock.now(), 0)
    const outcome = await proposeFor(from, { group, action: stamped }, signal)
    const answer = await inTurn(() => encodeAnswer(outcome, base && groups.of(group).announcements.get(base)))
    if (answer.byteLength > LARGE_ANSWER_BYTES) await nextTurn()
    return answer
  })
}

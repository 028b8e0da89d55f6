import { isDeepStrictEqual } from 'node:util'
import { type Digest, eraOf, type Millis, type NodeId, type Plan, type Statement } from '../../../protocol/index.ts'
import { capabilitiesOfLedger } from '../formats.ts'
import { apply } from '../reducer/apply.ts'
import { isRefusal } from '../rules/refusal.ts'
import { appState } from '../state/read.ts'
import { type LedgerAction, type LedgerValue, type PlanLookup, plansStartedBy } from '../state/value.ts'
import { actionsOf } from './batch.ts'
import {
  type Ballot,
  compareBallots,
  encodeValue,
  nextBallot,
  type VoterReply,
  type VoterRequest,
  ZERO_BALLOT,
} from './messages.ts'

/**
 * A voter's state for one group's ledger. The voter must persist this state before sending any reply that depends on it
 * (Rystsov, arXiv 1802.07000 §2.2).
 */
export interface VoterState {
  /** The first value of this voter's current epoch. */
  readonly first: LedgerValue
  readonly promised: Ballot
  readonly accepted: Ballot
  readonly value: LedgerValue
  /**
   * A copy of the newest plan that `value` refers to. It is kept here because gossip may not have delivered the plan to
   * this node yet.
   */
  readonly plan: Statement<Plan> | null
}

export interface VoterContext {
  readonly self: NodeId
  /** Looks up a plan that this node already stores. */
  readonly plan: (id: Digest) => Statement<Plan> | undefined
  /** The group's initial voters according to the policy. A request to install epoch 1 with other voters is refused. */
  readonly genesisVoters: (group: string) => readonly NodeId[]
  /**
   * Returns why this node rejects a new plan, or undefined. Each voter checks for itself, since the proposer may have
   * skipped validation or have a wrong clock.
   */
  readonly planRejection: (plan: Statement<Plan>) => string | undefined
  /**
   * Returns the value from which the group's ledger restarted in its latest recovery, if this node has the signed
   * recovery on disk.
   */
  readonly recovered: (group: string) => LedgerValue | undefined
  readonly now: () => Millis
}

/**
 * The CASPaxos acceptor: handles one request and returns the new state and the reply. The caller must persist `state`
 * before it replies. If the write fails, the voter must not reply again until that write has succeeded.
 *
 * Each epoch is a separate register with fixed voters, and a voter answers only for the epoch it is installed in.
 */
export function vote(
  state: VoterState | null,
  request: VoterRequest,
  context: VoterContext,
): { state: VoterState | null; reply: VoterReply } {
  const first = context.recovered(request.group)
  // A recovery has superseded this voter's epoch, so stop answering requests for that epoch.
  if (first !== undefined && (state === null || state.first.epoch < first.epoch)) {
    if (first.voters.includes(context.self)) return vote(installedIn(first, null), request, context)
    if (epochOf(request) < first.epoch) return { state, reply: { type: 'moved', first } }
  }
  const same = (reply: VoterReply): { state: VoterState | null; reply: VoterReply } => ({ state, reply })
  if (request.type === 'install') return install(state, request.first, context)
  if (state === null || state.first.epoch < request.epoch) return same({ type: 'not-installed' })
  if (state.first.epoch > request.epoch) return same({ type: 'moved', first: state.first })
  switch (request.type) {
    case 'read':
      return same({ type: 'state', ballot: state.accepted, value: state.value, promised: state.promised })
    case 'prepare':
      if (compareBallots(request.ballot, state.promised) <= 0)
        return same({ type: 'rejected', promised: state.promised })
      return {
        state: { ...state, promised: request.ballot },
        reply: { type: 'promised', accepted: state.accepted, value: state.value },
      }
    case 'accept':
      return accept(state, request, context)
    default:
      return request satisfies never
  }
}

const epochOf = (request: VoterRequest): number => (request.type === 'install' ? request.first.epoch : request.epoch)

export const installedIn = (first: LedgerValue, plan: Statement<Plan> | null): VoterState => ({
  first,
  promised: ZERO_BALLOT,
  accepted: ZERO_BALLOT,
  value: first,
  plan,
})

/** Refuses an oversized value. After a restart, the voter could not load such a value and would never vote again. */
function refuseIfTooLarge(value: LedgerValue): VoterReply | undefined {
  const limit = capabilitiesOfLedger(value).maxValueBytes
  if (encodeValue(value).byteLength <= limit) return undefined
  return { type: 'illegal', reason: `the ledger value exceeds the limit of ${limit} bytes` }
}

function accept(
  state: VoterState,
  request: Extract<VoterRequest, { type: 'accept' }>,
  context: VoterContext,
): { state: VoterState; reply: VoterReply } {
  const { ballot, value, change } = request
  const promised = request.preparesNext === true ? nextBallot(ballot) : ballot
  const reply: VoterReply =
    request.preparesNext === true ? { type: 'accepted', promisesNext: true } : { type: 'accepted' }
  // Give a redelivered accept the same reply, even though its first delivery raised the promised ballot.
  const isRepeat = compareBallots(ballot, state.accepted) === 0 && compareBallots(promised, state.promised) === 0
  if (!isRepeat && compareBallots(ballot, state.promised) < 0)
    return { state, reply: { type: 'rejected', promised: state.promised } }
  if (value.group !== request.group || value.epoch !== request.epoch)
    return {
      state,
      reply: {
        type: 'illegal',
        reason: 'the proposed ledger value is for a different group or epoch than the request',
      },
    }
  const tooLarge = refuseIfTooLarge(value)
  if (tooLarge !== undefined) return { state, reply: tooLarge }
  const plan = planOf(state, request, context)
  if (value.plan !== null && plan === undefined) return { state, reply: { type: 'need-plan' } }
  if (change !== null) {
    const plans: PlanLookup = id => (id === plan?.id ? plan : context.plan(id))
    let result = change.from
    for (const action of actionsOf(change.action)) {
      const next = apply(result, action, plans)
      if (isRefusal(next)) return { state, reply: { type: 'illegal', reason: next.reason } }
      const rejection = localRejection(action, next, plans, context)
      if (rejection !== undefined) return { state, reply: { type: 'illegal', reason: rejection } }
      result = next
    }
    if (!agreesWith(result, value))
      return {
        state,
        reply: {
          type: 'illegal',
          reason:
            'this voter and the proposer computed different ledger values; check that all daemons run the same version',
        },
      }
  }
  return { state: { ...state, promised, accepted: ballot, value, plan: plan ?? null }, reply }
}

/**
 * Whether the proposed value matches the one that this voter computed. Fields missing from the proposal are ignored,
 * because fleetd 0.1 omits some.
 */
export const agreesWith = (own: LedgerValue, proposed: LedgerValue): boolean =>
  Object.entries(proposed).every(([field, value]) => isDeepStrictEqual(own[field as keyof LedgerValue], value))

/**
 * Runs the checks that depend on this node's policy and clock. Their results can differ between voters, so they cannot
 * be in the reducer. Only new actions are checked. A value that Paxos proposes again is not, since other voters may
 * already have accepted it.
 */
function localRejection(
  action: LedgerAction,
  result: LedgerValue,
  plans: PlanLookup,
  { planRejection, now }: VoterContext,
): string | undefined {
  const started = plansStartedBy(action)
  if (started.length > 0) return started.map(plan => planRejection(plan)).find(reason => reason !== undefined)
  const permit = action.type === 'grant' ? result.permits.at(-1) : undefined
  if (permit?.kind !== 'replace') return undefined
  const plan = plans((permit.app === undefined ? result : appState(result, permit.app)).plan!)!.body
  return now() > plan.notAfter ? `plan ${plan.generation} has expired according to this voter's clock` : undefined
}

/** Finds the plan that the new value names: in the request, in the voter's state, or in the node's store. */
function planOf(
  state: VoterState,
  request: Extract<VoterRequest, { type: 'accept' }>,
  context: VoterContext,
): Statement<Plan> | undefined {
  const id = request.value.plan
  if (id === null) return undefined
  const action = request.change?.action
  const started = action === undefined || action.type === 'batch' ? undefined : plansStartedBy(action).at(-1)
  if (started?.id === id) return started
  if (request.plan?.id === id) return request.plan
  if (state.plan?.id === id) return state.plan
  return context.plan(id)
}

function install(
  state: VoterState | null,
  first: LedgerValue,
  context: VoterContext,
): { state: VoterState | null; reply: VoterReply } {
  // The epoch is already installed. Installing it again would reset it to its initial value and lose later writes.
  if (state !== null && state.first.epoch === first.epoch) return { state, reply: { type: 'installed' } }
  if (state !== null && state.first.epoch > first.epoch) return { state, reply: { type: 'moved', first: state.first } }
  if (!first.voters.includes(context.self) || first.successors !== null)
    return {
      state,
      reply: { type: 'illegal', reason: 'this node is not a voter in the ledger epoch that it was asked to join' },
    }
  const known = context.recovered(first.group)?.epoch ?? 0
  if (eraOf(first.epoch) > eraOf(known) || (eraOf(first.epoch) === eraOf(known) && first.epoch <= known))
    return {
      state,
      reply: {
        type: 'illegal',
        reason: 'the request refers to a ledger recovery that this voter does not know about',
      },
    }
  if (first.epoch === 1 && !isDeepStrictEqual([...first.voters], [...context.genesisVoters(first.group)])) {
    return {
      state,
      reply: { type: 'illegal', reason: 'the initial voters of the ledger differ from those in the policy' },
    }
  }
  const tooLarge = refuseIfTooLarge(first)
  if (tooLarge !== undefined) return { state, reply: tooLarge }
  const plan = first.plan === null ? null : (context.plan(first.plan) ?? state?.plan ?? null)
  return { state: installedIn(first, plan?.id === first.plan ? plan : null), reply: { type: 'installed' } }
}
